using Colo.Agent.Options;
using Colo.Csi;
using Colo.Linux.Devices;
using Colo.Testing;
using Colo.Testing.Local;
using Grpc.Core;
using Grpc.Net.Client;

namespace Colo.CsiNode.Tests;

/// <summary>A node without its agent: the kubelet's directory, a client of the CSI socket, and the keeper's two processes.</summary>
/// <remarks>All mounts are in the mount namespace of the keeper's tools, and end with it.</remarks>
internal sealed class TestNode : IAsyncDisposable
{
    /// <summary>The new namespace drops its copies of other tests' mounts, because they would keep those filesystems busy.</summary>
    private const string StartTools = """
        findmnt --raw --noheadings --output TARGET | grep -E '^/(tmp|dev/shm)/' | sort -r | xargs -r -n 1 umount --lazy
        PATH=$1 exec "$2" tools "$3"
        """;

    private static readonly string[] Programs =
        ["findmnt", "blkid", "mkfs.ext4", "mkfs.xfs", "e2fsck", "mount", "umount", "losetup", "mkdir", "rmdir", "mktemp", "rm", "touch",
            "stat", "sync", "dd", "sh", "resize2fs", "xfs_growfs", "blockdev", "fsfreeze", "timeout", "sleep"];

    private readonly TempDirectory directory = new();
    private RunningTool? keeper;
    private RunningTool? tools;

    public TestNode()
    {
        Options = new() { KubeletDirectory = directory.File("k"), RunDirectory = directory.File("run") };
        Channel = AgentUnderTest.OpenChannel(Options.Socket);
        Client = new(Channel);
    }

    public CsiOptions Options { get; }

    public GrpcChannel Channel { get; }

    public Node.NodeClient Client { get; }

    public RunningTool Keeper => keeper!;

    /// <summary>An ordinary directory in place of /sys/fs/cgroup.</summary>
    public string Cgroups => Directory.CreateDirectory(File("cgroups")).FullName;

    public int ToolsPid => tools!.Pid;

    public static string KeeperProgram => Built.Program("Colo.Keeper", "colo-keeper");

    private string Devices => Path.Combine(Options.RunDirectory, "devices");

    public string File(string name) => directory.File(name);

    public void SetProcessCount(string cgroup, int count) => System.IO.File.WriteAllText(
        Path.Combine(Directory.CreateDirectory(Path.Combine(Cgroups, cgroup)).FullName, "pids.current"), $"{count}\n");

    public async Task StartToolsAsync()
    {
        Directory.CreateDirectory(File("bin"));
        foreach (string program in Programs)
        {
            Restore(program);
        }

        tools = RunningTool.Start("unshare", ["--mount", "sh", "-c", StartTools, "sh", File("bin"), KeeperProgram, Options.ToolsSocket]);
        await ListensAsync(tools);
    }

    public Task StartKeeperAsync(params string[] arguments) =>
        ListensAsync(keeper = RunningTool.Start(KeeperProgram, [Options.KeeperSocket, .. arguments]));

    /// <summary>Replaces a program of the keeper by a script, in which $real names the program. Null removes the program.</summary>
    public void Replace(string program, string? script)
    {
        string path = File("bin/" + program);
        System.IO.File.Delete(path);
        if (script is not null)
        {
            // A shell reads the script, because executing a file that this process has just written can fail with ETXTBSY.
            System.IO.File.WriteAllText(path + ".sh", $"PATH=/usr/bin:/usr/sbin real={Find(program)}\n{script}\n");
            Tool.BashAsync($"printf '#!/bin/sh\\n. {path}.sh\\n' >{path}; chmod +x {path}").GetAwaiter().GetResult().EnsureSuccess();
        }
    }

    public void Restore(string program)
    {
        System.IO.File.Delete(File("bin/" + program));
        System.IO.File.CreateSymbolicLink(File("bin/" + program), Find(program));
    }

    /// <summary>Runs a shell command where it sees the node's mounts.</summary>
    public Task<ToolResult> TryRunAsync(string script) => Tool.RunAsync("nsenter", "--mount", $"--target={ToolsPid}", "sh", "-c", script);

    public async Task<string> RunAsync(string script) => (await TryRunAsync(script)).EnsureSuccess().Trim();

    /// <summary>The attached loop devices whose file is a device of this volume.</summary>
    public static LoopDevice[] LoopsOf(string volume) =>
    [
        .. Directory.GetFileSystemEntries("/sys/block", "loop*")
            .Select(path => LoopDevice.FromPath("/dev/" + Path.GetFileName(path))!.Value)
            .Where(loop => loop.BackingFile?.StartsWith($"/{volume}-", StringComparison.Ordinal) == true),
    ];

    public async ValueTask DisposeAsync()
    {
        Channel.Dispose();
        foreach (RunningTool process in new[] { keeper, tools }.OfType<RunningTool>())
        {
            await process.DisposeAsync();
        }

        foreach (string link in Directory.Exists(Devices) ? Directory.GetFileSystemEntries(Devices) : [])
        {
            if (LoopDevice.FromPath(new FileInfo(link).LinkTarget) is { } loop
                && loop.BackingFile == "/" + Path.GetFileName(link).TrimStart('.'))
            {
                // In this order each device is still open, so none can vanish before its turn.
                foreach (LoopDevice device in loop.FindPins().Prepend(loop))
                {
                    device.Detach();
                }

                loop.RestoreQueue();
            }
        }

        directory.Dispose();
    }

    private static string Find(string program) =>
        System.IO.File.Exists("/usr/sbin/" + program) ? "/usr/sbin/" + program : "/usr/bin/" + program;

    private static Task ListensAsync(RunningTool program) => Eventually.TrueAsync(
        () => program.Error.Contains("listens on", StringComparison.Ordinal)
            || (program.Process.HasExited ? throw new InvalidOperationException($"the keeper ended: {program.Error}") : false),
        "the keeper listens");
}

/// <summary>The kubelet's calls for one volume on one node.</summary>
/// <param name="Kind">ext4, xfs or block.</param>
internal sealed record Claim(TestNode Node, string Name, string Kind)
{
    public VolumeCapability.Types.AccessMode.Types.Mode Mode { get; init; } =
        VolumeCapability.Types.AccessMode.Types.Mode.SingleNodeMultiWriter;

    public string[] MountFlags { get; init; } = [];

    public string StagingPath => $"{Node.Options.KubeletDirectory}/plugins/kubernetes.io/csi/{Name}/globalmount";

    public VolumeCapability Capability => Kind == "block"
        ? new() { Block = new(), AccessMode = new() { Mode = Mode } }
        : new() { Mount = new() { FsType = Kind, MountFlags = { MountFlags } }, AccessMode = new() { Mode = Mode } };

    public NodeStageVolumeRequest StageRequest => new() { VolumeId = Name, StagingTargetPath = StagingPath, VolumeCapability = Capability };

    /// <summary>A shell command that makes the mounted ext4 record an error and stop.</summary>
    public string RecordErrorCommand => $"echo test >/sys/fs/ext4/loop{TestNode.LoopsOf(Name).Single().Number}/trigger_fs_error";

    public static string NewName() => "pvc-" + Guid.NewGuid().ToString("N")[..12];

    public string Target(string pod = "pod") => $"{Node.Options.KubeletDirectory}/pods/{pod}/{Name}";

    /// <summary>A file on the volume, or its device.</summary>
    public string Data(string pod = "pod") => Kind == "block" ? Target(pod) : Target(pod) + "/data";

    public NodePublishVolumeRequest PublishRequest(string pod = "pod", bool readOnly = false) => new()
    {
        VolumeId = Name, StagingTargetPath = StagingPath, TargetPath = Target(pod), VolumeCapability = Capability, Readonly = readOnly,
    };

    public Task StageAsync() => RetryAsync(() => Node.Client.NodeStageVolumeAsync(StageRequest));

    public Task PublishAsync(string pod = "pod", bool readOnly = false) =>
        RetryAsync(() => Node.Client.NodePublishVolumeAsync(PublishRequest(pod, readOnly)));

    public Task UnpublishAsync(string pod = "pod") =>
        RetryAsync(() => Node.Client.NodeUnpublishVolumeAsync(new() { VolumeId = Name, TargetPath = Target(pod) }));

    public Task UnstageAsync() =>
        RetryAsync(() => Node.Client.NodeUnstageVolumeAsync(new() { VolumeId = Name, StagingTargetPath = StagingPath }));

    public Task ExpandAsync(long sizeBytes) => RetryAsync(() => Node.Client.NodeExpandVolumeAsync(
        new() { VolumeId = Name, VolumePath = Target(), CapacityRange = new() { RequiredBytes = sizeBytes } }));

    public async Task<NodeGetVolumeStatsResponse> StatsAsync() =>
        await Node.Client.NodeGetVolumeStatsAsync(new() { VolumeId = Name, VolumePath = Target() });

    public async Task StartPodAsync()
    {
        await StageAsync();
        await PublishAsync();
    }

    public async Task StopPodAsync()
    {
        await UnpublishAsync();
        await UnstageAsync();
    }

    public Task<ToolResult> TryWriteAsync(string text, string pod = "pod") =>
        Node.TryRunAsync($"echo {text} | dd of={Data(pod)} bs=4k conv=sync,fsync,notrunc");

    public async Task WriteAsync(string text, string pod = "pod") => (await TryWriteAsync(text, pod)).EnsureSuccess();

    public Task<string> ReadAsync(string pod = "pod") => Node.RunAsync($"head -n 1 {Data(pod)}");

    /// <summary>Fails if the filesystem is inconsistent. The volume must be unstaged.</summary>
    public async Task CheckFilesystemAsync()
    {
        Claim raw = this with { Kind = "block" };
        await raw.StartPodAsync();
        ToolResult check = await Node.TryRunAsync($"{(Kind == "xfs" ? "xfs_repair -n" : "e2fsck -f -n")} {raw.Target()} >&2");
        await raw.StopPodAsync();
        check.EnsureSuccess();
    }

    public async Task ShouldBeGoneAsync()
    {
        (await Node.RunAsync("cat /proc/self/mountinfo")).ShouldNotContain(Name);
        TestNode.LoopsOf(Name).ShouldBeEmpty();
    }

    /// <summary>Repeats a call whose outcome is open, as the kubelet does.</summary>
    private static async Task RetryAsync<T>(Func<AsyncUnaryCall<T>> call)
    {
        RpcException? last = null;
        try
        {
            await Eventually.TrueAsync(
                async () =>
                {
                    try
                    {
                        await call();
                        return true;
                    }
                    catch (RpcException e) when (e.StatusCode is StatusCode.Aborted or StatusCode.Unavailable)
                    {
                        last = e;
                        return false;
                    }
                },
                "the call ends");
        }
        catch (TimeoutException e)
        {
            throw new TimeoutException(last?.Message, e);
        }
    }
}

internal static class CallAssertions
{
    /// <returns>The text of the error.</returns>
    public static async Task<string> ShouldFailAsync(this Task call, StatusCode code)
    {
        RpcException error = await Should.ThrowAsync<RpcException>(call);
        error.StatusCode.ShouldBe(code, error.Status.Detail);
        return error.Status.Detail;
    }

    public static Task<string> ShouldFailAsync<T>(this AsyncUnaryCall<T> call, StatusCode code) => call.ResponseAsync.ShouldFailAsync(code);
}
