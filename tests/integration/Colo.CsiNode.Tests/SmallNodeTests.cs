using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Colo.Testing;
using Colo.Testing.Local;
using Colo.Testing.Qemu;

namespace Colo.CsiNode.Tests;

/// <summary>The agent runs in an emulated machine (small-node.sh). Run it with `make memory`, without other load.</summary>
public sealed class SmallNodeTests
{
    /// <summary>Linux limits the dirty pages of a device strictly only since 6.2. COLO_KERNEL=6.1. shows what happens before.</summary>
    private static readonly string StarvedKernel = Environment.GetEnvironmentVariable("COLO_KERNEL") ?? "6.12.";

    [Fact(Explicit = true)]
    public Task No_write_waits_longer_than_five_seconds_on_a_starved_node() => OnSmallNodeAsync(StarvedKernel, async cluster =>
    {
        Claim claim = await cluster.CreateAsync("ext4", mebibytes: 1024);
        await claim.StageAsync();
        await claim.PublishAsync("starved");

        await LoggedAsync(cluster, "RESULT {.*}", "the load has ended");
        JsonNode result = JsonNode.Parse(cluster.Agent.Log.Split("RESULT ")[1].Split('\n')[0])!;
        ((int)result["memoryStalls"]!).ShouldBeGreaterThan(0, "the node was not starved");
        ((int)result["oomKills"]!).ShouldBeGreaterThan(0, "the node never ran out of memory");
        ((int)result["errors"]!).ShouldBe(0);
        ((double)result["longestSeconds"]!["direct"]!).ShouldBeLessThan(5);
        ((double)result["longestSeconds"]!["buffered"]!).ShouldBeLessThan(5);
    });

    /// <summary>The machine has CAP_SYS_RESOURCE even if this one lacks it.</summary>
    [Fact(Explicit = true)]
    public Task Ext4_survives_a_kill_of_the_agent_and_grows_under_load_on_Linux_6_1() => OnSmallNodeAsync("6.1.", async cluster =>
    {
        Claim claim = await cluster.CreateAsync("ext4");
        await claim.StartPodAsync();
        await LoggedAsync(cluster, "RESTARTED", "the second agent serves");

        await cluster.RequestSizeAsync(claim, 128 << 20);
        await claim.ExpandAsync(128 << 20);

        await LoggedAsync(cluster, "GROWN", "the new space is written");
    });

    private static async Task OnSmallNodeAsync(string kernel, Func<AgentCluster, Task> test)
    {
        // Emulation makes the agent many times slower.
        Eventually.Bound = TimeSpan.FromMinutes(10);
        using TempDirectory directory = new();
        string script = Path.Combine(Built.Repository, "tests", "integration", "Colo.CsiNode.Tests", "small-node.sh");
        GuestInitramfs boot = await GuestInitramfs.BuildAsync(directory, script, drivers: "virtiofs", kernel);
        await using AgentCluster cluster = new()
        {
            Launcher = ["sh", script, boot.KernelPath, boot.InitramfsPath, TestNode.KeeperProgram, $"{LoopbackPort.FindFree()}"],
        };
        await cluster.InitializeAsync();
        try
        {
            await UntilAsync(
                cluster, () => AgentUnderTest.AnswersAsync(cluster.Agent.Client, DateTime.UtcNow.AddSeconds(30)), "the agent answers");
            await test(cluster);
            cluster.Agent.Log.ShouldNotMatch(@"a write failed|I/O error|EXT4-fs error|Killed process \d+ \(colo");
        }
        finally
        {
            TestContext.Current.TestOutputHelper!.WriteLine(cluster.Agent.Log);
        }
    }

    private static Task LoggedAsync(AgentCluster cluster, string pattern, string what) => UntilAsync(
        cluster, () => Task.FromResult(Regex.IsMatch(cluster.Agent.Log, pattern, RegexOptions.None, Regex.InfiniteMatchTimeout)), what);

    private static Task UntilAsync(AgentCluster cluster, Func<Task<bool>> condition, string what) => Eventually.TrueAsync(
        () => cluster.Agent.HasExited ? throw new InvalidOperationException("the machine stopped") : condition(), what);
}
