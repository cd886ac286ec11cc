using System.Buffers.Binary;
using System.Text;
using System.Text.Json.Nodes;
using Colo.Cli;
using Colo.Cli.Installation.Local;
using Colo.Linux;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Compatibility.Tests;

/// <summary>A `coloctl local` installation from an archive of eng/record-release.sh, as if its release had just run here.</summary>
/// <remarks>
/// An agent rejects a disk that was copied, and distrusts its cache after a reboot. So the stored inodes, boot IDs, paths and ports are
/// replaced by those of this machine. Every other byte stays as the release wrote it.
/// </remarks>
internal sealed class StoredFolder : IAsyncDisposable
{
    private const string RecordedRoot = "/tmp/colo-stored";

    private static readonly string Coloctl = Built.Program("Colo.Cli", "coloctl");

    private static readonly string[] Nodes = ["node-a", "node-b"];

    private readonly TempDirectory temporary = new();
    private readonly LocalLayout layout;

    private StoredFolder() => layout = new(temporary.File("s"));

    public static string Archives { get; } = Path.Combine(Built.Repository, "tests", "integration", "Colo.Compatibility.Tests", "Stored");

    /// <summary>On a busy machine, one agent may open its replicas long after the other. The primary must wait for it.</summary>
    public Dictionary<string, string> Environment { get; } = new(StringComparer.Ordinal) { ["COLO_AGENT_PEER_TIMEOUT"] = "30s" };

    public string AgentLogs => string.Concat(Nodes.Select(node => File.ReadAllText(layout.AgentLog(node))));

    public static async Task<StoredFolder> UnpackAsync(string release, string state)
    {
        StoredFolder folder = new();
        PrivateDirectory.Create(folder.layout.Root);
        string archive = Path.Combine(Archives, release, state + ".tar.xz");
        (await Tool.RunAsync("tar", "--no-same-owner", "-xpf", archive, "-C", folder.layout.Root)).EnsureSuccess();
        (await Tool.RunAsync("mv", "-T", folder.PathOf("memory"), folder.layout.MemoryBuffers)).EnsureSuccess();
        folder.Relocate();
        return folder;
    }

    public string PathOf(string name) => Path.Combine(layout.Root, name);

    /// <summary>For a command that starts no process.</summary>
    public async Task<string> RunAsync(params string[] arguments) =>
        (await InProcess.RunAsync(Coloctl, ColoctlCommand.RunAsync, ["local", .. arguments, "--dir", layout.Root])).EnsureSuccess();

    public async Task StartAsync(params string[] arguments)
    {
        await using RunningTool tool = RunningTool.Start(Coloctl, ["local", .. arguments, "--dir", layout.Root], Environment);
        (await tool.WaitAsync()).EnsureSuccess();
    }

    public async Task ShouldHoldAsync(string volume, byte[] expected)
    {
        string uri = (string)JsonNode.Parse(await RunAsync("status", volume, "-o", "json"))!["status"]!["endpoint"]!["uri"]!;
        (await Tool.RunAsync("nbdcopy", uri, temporary.File("image"))).EnsureSuccess();
        byte[] image = await File.ReadAllBytesAsync(temporary.File("image"));
        image.AsSpan().CommonPrefixLength(expected).ShouldBe(expected.Length, $"{volume} differs from this byte on\n{AgentLogs}");
    }

    public async ValueTask DisposeAsync()
    {
        await RunAsync("down", "--delete-data");
        temporary.Dispose();
    }

    private void Relocate()
    {
        JsonNode state = JsonNode.Parse(File.ReadAllText(layout.State))!;
        foreach (JsonNode? agent in state["agents"]!.AsArray())
        {
            agent!["metricsPort"] = LoopbackPort.FindFree();
        }

        File.WriteAllText(layout.State, state.ToJsonString());
        foreach (string node in Nodes)
        {
            foreach (string replica in Directory.GetDirectories(layout.Pool(node, "default")))
            {
                RelocateReplica(replica, Path.Combine(layout.AgentMemoryBuffers(node), node, Path.GetFileName(replica)));
            }
        }
    }

    private void RelocateReplica(string replica, string memory)
    {
        string disk = Path.Combine(replica, "disk.raw"), statePath = Path.Combine(replica, "replica.state");
        JsonNode state = JsonNode.Parse(new AtomicFile(statePath, "replica").Read()!.Bytes.Span)!;
        (string Stored, string Present) identity = ((string)state["diskIdentity"]!, FileIdentity.Of(disk).Name);
        (string, string) boot = (((string)state["bootId"]!).Split('/')[0], BootId.Current);

        // A primary that misses its secondary resyncs it, which ends with a new checkpoint.
        (string, string)[] address = state["spec"]!["peer"] is { } peer
            ? [((string)peer["replicationAddress"]!, "unix:" + layout.ReplicationSocket((string)peer["node"]!))]
            : [];
        Replace(statePath, [identity, boot, .. address, (RecordedRoot + "/run", layout.Run), (RecordedRoot, layout.Root)]);
        if (Path.Combine(memory, "epoch") is var epoch && File.Exists(epoch))
        {
            Replace(epoch, boot, (identity.Stored.Replace(' ', '-'), identity.Present.Replace(' ', '-')));
        }

        const int DiskChecksumAt = 36;
        byte[] map = File.ReadAllBytes(Path.Combine(replica, "lineage.map"));
        if (BinaryPrimitives.ReadUInt32LittleEndian(map.AsSpan(DiskChecksumAt)) == Crc32C.Of(Encoding.UTF8.GetBytes(identity.Stored)))
        {
            BinaryPrimitives.WriteUInt32LittleEndian(map.AsSpan(DiskChecksumAt), Crc32C.Of(Encoding.UTF8.GetBytes(identity.Present)));
            File.WriteAllBytes(Path.Combine(replica, "lineage.map"), map);
        }

        File.SetLastWriteTimeUtc(disk, DateTime.UnixEpoch.AddTicks((long)state["diskChanged"]! * TimeSpan.TicksPerMicrosecond));
        CacheMark.Set(disk);
    }

    /// <summary>Edits each slot of an <see cref="AtomicFile"/>. A write through that class would change the file's format.</summary>
    private static void Replace(string path, params (string Stored, string Present)[] texts)
    {
        const int LengthAt = 28, ChecksumAt = 32, HeaderBytes = 36;
        byte[] file = File.ReadAllBytes(path);
        bool hasSlots = HeaderBytes + BitConverter.ToInt32(file, LengthAt) < file.Length;
        File.WriteAllBytes(path, hasSlots ? [.. file.Chunk(file.Length / 2).SelectMany(EditSlot)] : Edit(file));

        byte[] EditSlot(byte[] slot) => slot[0] == 0 ? slot : [.. Edit(slot).Concat(new byte[slot.Length]).Take(slot.Length)];

        byte[] Edit(byte[] image)
        {
            string stored = Encoding.UTF8.GetString(image, HeaderBytes, BitConverter.ToInt32(image, LengthAt));
            byte[] content = Encoding.UTF8.GetBytes(
                texts.Aggregate(stored, (text, change) => text.Replace(change.Stored, change.Present, StringComparison.Ordinal)));
            byte[] header = [.. image[..LengthAt], .. BitConverter.GetBytes(content.Length)];
            return [.. header, .. BitConverter.GetBytes(Crc32C.Of(header.AsSpan(..ChecksumAt), content)), .. content];
        }
    }
}
