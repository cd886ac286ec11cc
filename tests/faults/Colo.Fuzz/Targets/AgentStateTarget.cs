using Colo.Agent.Cluster;
using Colo.Agent.Options;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Linux;
using Colo.Replication;

namespace Colo.Fuzz.Targets;

/// <summary>
/// Fuzzes the files that an agent reads at startup. The first byte selects the file. A reader must throw its documented exception, or
/// return a usable value that survives a round trip. Some inputs get a valid checksum, to reach the parser behind it.
/// </summary>
internal sealed class AgentStateTarget : IFuzzTarget
{
    public const string TargetName = "agent-state";

    /// <summary>The volume's directory is named after its UID.</summary>
    private const string Uid = "v";

    private const long DiskBytes = 1 << 20;

    private static readonly string[] FileKinds =
        ["state", "sealed-state", "epoch", "sealed-epoch", "identity", "record", "lineage", "lineage-map"];

    private readonly string root = Directory.CreateDirectory($"/dev/shm/colo-fuzz-{Guid.NewGuid():N}").FullName;
    private readonly long[] taken = new long[FileKinds.Length];

    public string Name => TargetName;

    public string Summary => string.Join(", ", FileKinds.Select((fileKind, i) => $"{taken[i]} of {fileKind} accepted"));

    private string Replica => Path.Combine(root, Uid);

    public void Run(byte[] input)
    {
        int fileKind = input.Length == 0 ? 0 : input[0] % FileKinds.Length;
        byte[] content = input.Length == 0 ? [] : input[1..];
        Directory.CreateDirectory(Replica);
        try
        {
            ReadFile(fileKind, content);
            taken[fileKind]++;
        }
        catch (Exception e) when (e is VolumeFaultException or InvalidDataException or StateFileException)
        {
            // The reader rejected the input with its documented exception.
        }
        finally
        {
            Directory.Delete(Replica, recursive: true);
        }
    }

    public void Dispose() => Directory.Delete(root, recursive: true);

    private void ReadFile(int fileKind, byte[] content)
    {
        switch (fileKind)
        {
            case 0:
                File.WriteAllBytes(StatePath, content);
                ReadState();
                break;
            case 1:
                new AtomicFile(StatePath, "replica").Write(content);
                ReadState();
                break;
            case 2:
                File.WriteAllBytes(Path.Combine(Replica, "epoch"), content);
                ReadEpoch();
                break;
            case 3:
                new AtomicFile(Path.Combine(Replica, "epoch"), "epoch").Write(content);
                ReadEpoch();
                break;
            case 4:
                File.WriteAllBytes(Path.Combine(Replica, ".agent-id"), content);
                string storage = AgentIdentity.Open(Options).Storage;
                Require(Guid.TryParseExact(storage, "N", out _), $"the identity '{storage}' is none");
                break;
            case 5:
                File.WriteAllBytes(Path.Combine(Replica, Uid + ".json"), content);
                ReadRecord();
                break;
            case 6:
                new AtomicFile(Path.Combine(Replica, "lineage.state"), "lineage").Write(content);
                ReadLineageAsync([]).GetAwaiter().GetResult();
                break;
            default:
                ReadLineageAsync(content).GetAwaiter().GetResult();
                break;
        }
    }

    private string StatePath => Path.Combine(Replica, ReplicaFiles.StateFileName);

    private AgentOptions Options => new() { NodeName = "n", Pools = new() { ["default"] = Replica } };

    private void ReadState()
    {
        StoredReplica? state = new StoredReplicaFile(StatePath).Read();
        if (state is null)
        {
            return;
        }

        Require(state.Spec.Uid == Uid, "the state of another volume was accepted");
        Require(state.HighestTerm >= state.Spec.Term && state.Spec.Term >= 1, $"terms {state.HighestTerm} and {state.Spec.Term}");
        state.Spec.Fill(new VolumeStatus());
        Require(state.Spec.PlainExportName is not null && state.Generation is not null && state.PeerGeneration is not null
            && state.BootId is not null,
            "a required part is missing");
        Require(state.Spec.ArbiterKubernetes || state.Spec.ArbiterDirectory.Length == 0
            || Path.IsPathFullyQualified(state.Spec.ArbiterDirectory),
            $"a record looked for in '{state.Spec.ArbiterDirectory}'");

        // An accepted state must survive a round trip.
        new StoredReplicaFile(StatePath).Write(state);
        StoredReplica again = new StoredReplicaFile(StatePath).Read() ?? throw new FuzzFailureException("written, and gone");
        Require(again == state, "the state changed in a round trip");
    }

    private void ReadEpoch()
    {
        EpochStore store = new(Replica, Path.Combine(Replica, "disk.raw"), 1 << 20);
        Require(store.Read().Epoch >= 0, "an epoch below zero");
    }

    private void ReadRecord()
    {
        VolumeRecordFile file = new(Replica, Uid);
        VolumeRecord record = file.Read() ?? throw new FuzzFailureException("an existing record was not found");
        Require(record.Uid == Uid && record.Term >= 1 && record.Primary.Length > 0, $"an invalid record: {record}");
        if (record.Term < long.MaxValue && record.Revision < long.MaxValue)
        {
            Require(file.TryReplace(record, record with { Term = record.Term + 1 }).Done, "an accepted record cannot be replaced");
            Require(file.Read()?.Term == record.Term + 1, "the record changed in a round trip");
        }
    }

    /// <summary>Reads record, activity log and bitmap. Whatever is accepted must be writable again.</summary>
    private async Task ReadLineageAsync(byte[] map)
    {
        await using (LineageStore made = await LineageStore.OpenAsync(Replica, DiskBytes))
        {
            // The bitmap now has the right length, so only its content is fuzzed.
            if (map.Length > 0)
            {
                await made.WriteAsync(LineageRecord.Empty);
            }
        }

        await using (FileStream file = File.OpenWrite(Path.Combine(Replica, "lineage.map")))
        {
            long room = file.Length;
            await file.WriteAsync(map.AsMemory(0, (int)Math.Min(room, map.Length)));
        }

        await using LineageStore store = await LineageStore.OpenAsync(Replica, DiskBytes, isMapLost: true);
        LineageRecord record = await store.ReadAsync();
        await store.FindOldCopyAsync(0);
        await store.ReadMapAsync(0, new byte[DiskBytes / 4096 / 8]);
        await store.WriteAsync(record);
        IReadOnlyList<int> hot = await store.ReadActivityAsync();
        Require(hot.Concat(record.Suspects).Concat(record.AtRisk).All(extent => extent == 0), "an extent outside the disk");
        await store.WriteActivityAsync(hot);
    }

    private static void Require(bool holds, string what)
    {
        if (!holds)
        {
            throw new FuzzFailureException(what);
        }
    }
}
