using Colo.Benchmarks.Experiments;
using Colo.Benchmarks.Stacks;
using Colo.CsiNode.Tests;
using Colo.Testing;

namespace Colo.Benchmarks.Growth;

/// <summary>A pod's claim with ext4, on real agents. The calls to their CSI service are those of a kubelet.</summary>
internal static class PodJobs
{
    public static async Task RunAsync(JobTimes times, int mebibytes)
    {
        using Workspace workspace = new(Medium.Disk);
        StackPlace place = workspace.PlaceFor("pod", 0);
        await using AgentCluster cluster = new() { PoolsDirectory = place.Directory };
        await cluster.InitializeAsync();
        Claim claim = await cluster.CreateAsync("ext4", mebibytes: 3 * mebibytes);
        await times.TimeAsync("first start, with mkfs", claim.StartPodAsync);
        string file = $"/proc/{cluster.Node.ToolsPid}/root{claim.Data()}";
        await times.TimeAsync("direct writes to a new file", () => WriteAsync(file, "--direct=1"));
        await times.TimeAsync("... on the pools' disk", () => WriteAsync(place.File("local"), "--direct=1"));
        await times.TimeAsync("buffered writes", () => WriteAsync(file + "2", "--direct=0"));
        await times.TimeAsync("stop", claim.StopPodAsync);
        await times.TimeAsync("next start", claim.StartPodAsync);
        await claim.StopPodAsync();

        async Task WriteAsync(string path, string mode) => (await Tool.RunAsync(
            "fio", "--name=a", $"--filename={path}", "--rw=write", "--bs=1m", "--ioengine=libaio", "--iodepth=4", $"--size={mebibytes}m",
            "--end_fsync=1", mode)).EnsureSuccess();
    }
}
