using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Fuzz.Targets;
using Colo.Linux;
using Colo.Replication;
using Colo.Testing;
using Google.Protobuf;

namespace Colo.Fuzz.Seeds;

/// <summary>One sample of each state file and each request. The first byte selects the parser.</summary>
internal static class AgentSeeds
{
    private const string Uid = "v";

    private static readonly VolumeRef Volume = new() { Uid = Uid, Term = 3 };

    private static readonly Peer Secondary =
        new() { Node = "b", ReplicationAddress = "127.0.0.1:9541", ExportName = "v@3", QmpAddress = "unix:/run/qmp.sock" };

    public static async Task MakeAsync(string folder, TempDirectory work)
    {
        string replica = Directory.CreateDirectory(work.File(Uid)).FullName;
        await StatesAsync(folder, replica);
        await EpochsAsync(folder, replica);
        State(folder, "identity", 4, Convert.FromHexString("0123456789abcdef0123456789abcdef")
            .Select(b => b.ToString("x2", System.Globalization.CultureInfo.InvariantCulture))
            .SelectMany(s => s.Select(c => (byte)c)).ToArray());
        await LineageAsync(folder, replica);
        VolumeRecordFile record = new(replica, Uid);
        record.TryCreate(new(Uid, 3, "a", "b", Contracts.SecondaryState.InSync));
        State(folder, "record", 5, await File.ReadAllBytesAsync(record.Path));
        Requests(folder);
    }

    private static async Task StatesAsync(string folder, string replica)
    {
        ReplicaSpec spec = new(
            Uid, 3, Contracts.Role.Primary, "disk", "vms", 1 << 20, "default",
            new(Contracts.BufferMedium.Memory, 1 << 20, Contracts.BufferFullPolicy.Checkpoint), Contracts.RecoveryPoint.LatestWrite,
            new("b", "127.0.0.1:9541", "", ""), "/run/records", 0, "", GuestTcp: false, Contracts.ReplicaSettings.Parse("{}"));
        StoredReplica known =
            new() { Version = StoredReplica.CurrentVersion, Spec = spec, HighestTerm = 3, Generation = "g", DiskCreated = true };
        string path = Path.Combine(replica, ReplicaFiles.StateFileName);
        foreach ((string name, StoredReplica state) in new[]
        {
            ("primary", known),
            ("secondary", known with { Spec = spec with { Role = Contracts.Role.Secondary, Peer = null, PlainExportName = "plain" },
                Started = true }),
        })
        {
            new StoredReplicaFile(path).Write(state);
            byte[] file = await File.ReadAllBytesAsync(path);
            State(folder, name, 0, file);
            State(folder, name + "-content", 1, file[file.AsSpan().IndexOf((byte)'{')..]);
            File.Delete(path);
        }
    }

    private static async Task LineageAsync(string folder, string replica)
    {
        string map = Path.Combine(replica, "lineage.map");
        await using (LineageStore store = await LineageStore.OpenAsync(replica, 1 << 20))
        {
            await store.WriteAsync(LineageRecord.Empty);
            await store.WriteActivityAsync([0]);
        }

        State(folder, "lineage-content", 6, new AtomicFile(Path.Combine(replica, "lineage.state"), "lineage").Read()!.Bytes.ToArray());
        State(folder, "lineage-map", 7, (await File.ReadAllBytesAsync(map))[..(20 << 10)]);
        byte[] bits = [1, .. new byte[(ActivityLog.MaxExtents / 8) - 1]];
        State(folder, "lineage-bitmap-content", 6, System.Text.Encoding.ASCII.GetBytes($$"""
            {"version":2,"history":[],"suspects":[],"atRisk":[],"life":"","peerNode":"","peerLife":"",
            "atRiskBitmap":{"extentBytes":4194304,"bits":"{{Convert.ToBase64String(bits)}}"} }
            """));
    }

    private static async Task EpochsAsync(string folder, string replica)
    {
        EpochStore epochs = new(replica, Path.Combine(replica, "disk.raw"), 1 << 20);
        foreach (EpochPhase phase in Enum.GetValues<EpochPhase>().Where(p => p != EpochPhase.None))
        {
            await epochs.CommitAsync(new EpochRecord(7, phase));
            byte[] file = await File.ReadAllBytesAsync(Path.Combine(replica, "epoch"));
            State(folder, $"epoch-{phase}", 2, file);
            State(folder, $"epoch-{phase}-content", 3,
                [.. System.Text.Encoding.ASCII.GetBytes($"7 {phase} 00000000-0000-0000-0000-000000000000\n")]);
        }
    }

    private static void Requests(string folder)
    {
        IMessage[] messages =
        [
            new PrepareRequest
            {
                Volume = Volume, Name = "disk", Namespace = "vms", Role = Contracts.Role.Primary, SizeBytes = 1 << 20, Pool = "fast",
                Settings = """{"buffer":{"medium":"Disk","sizeLimit":"4Mi","onFull":"Detach"},"resync":{"maxBytesPerSecond":1048576}}""",
                RecoveryPoint = Contracts.RecoveryPoint.LastCheckpoint, Peer = Secondary, Create = CreatePolicy.MustExist,
                Arbiter = new() { Directory = "/run/records" }, PlainExportName = "plain",
                GuestTcp = true,
            },
            new StartRequest { Volume = Volume, Peer = Secondary, Resync = Contracts.ResyncMode.Full },
            new CheckpointRequest { Volume = Volume },
            new GetErrorRequest { Volume = Volume },
            new StopRequest { Volume = Volume, Failover = true, RecoveryPoint = Contracts.RecoveryPoint.LatestWrite },
            new AttachSecondaryRequest { Volume = Volume, Peer = Secondary, Resync = Contracts.ResyncMode.None, Wait = true },
            new DetachSecondaryRequest { Volume = Volume },
            new ReleaseRequest { Volume = Volume },
            new DeleteRequest { Volume = Volume },
            new StatusRequest { Uid = Uid },
            new WatchRequest { Uid = Uid },
            new VerifyRequest { Volume = Volume, Id = "weekly", MaxBytesPerSecond = 1 << 20 },
        ];
        for (int call = 0; call < messages.Length; call++)
        {
            SeedMaker.Save(
                folder, AgentRequestTarget.TargetName, $"{call:00}-{messages[call].Descriptor.Name}.bin",
                [(byte)call, .. messages[call].ToByteArray()]);
        }
    }

    private static void State(string folder, string name, byte fileKind, byte[] content) =>
        SeedMaker.Save(folder, AgentStateTarget.TargetName, name + ".bin", [fileKind, .. content]);
}
