using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Colo.Testing;
using Colo.Testing.Local;
using Colo.Testing.Qemu;

namespace Colo.CsiNode.Tests;

/// <summary>The agent runs in an emulated machine (small-node.sh). Run it with `make memory`, without other load.</summary>
public sealed class SmallNodeTests
{
    [Fact(Explicit = true)]
    public async Task No_write_waits_longer_than_five_seconds_on_a_node_without_free_memory()
    {
        // Emulation makes the agent many times slower.
        Eventually.Bound = TimeSpan.FromMinutes(5);
        using TempDirectory directory = new();
        string script = Path.Combine(Built.Repository, "tests", "integration", "Colo.CsiNode.Tests", "small-node.sh");
        GuestInitramfs boot = await GuestInitramfs.BuildAsync(directory, script, drivers: "virtiofs");
        await using AgentCluster cluster = new()
        {
            Launcher = ["sh", script, boot.KernelPath, boot.InitramfsPath, TestNode.KeeperProgram, $"{LoopbackPort.FindFree()}"],
        };
        await cluster.InitializeAsync();
        try
        {
            await UntilAsync(() => AgentUnderTest.AnswersAsync(cluster.Agent.Client, DateTime.UtcNow.AddSeconds(30)), "the agent answers");
            Claim claim = await cluster.CreateAsync("ext4", mebibytes: 1024);
            await claim.StageAsync();
            await claim.PublishAsync("starved");

            await UntilAsync(() => Task.FromResult(Result().Success), "the load has ended");
            JsonNode result = JsonNode.Parse(Result().Groups["json"].Value)!;
            ((int)result["memoryStalls"]!).ShouldBeGreaterThan(0, "the node was not starved");
            ((int)result["error"]!).ShouldBe(0);
            cluster.Agent.Log.ShouldNotMatch(@"a write failed|I/O error|EXT4-fs error|Killed process \d+ \(colo");
            ((double)result["longestSeconds"]!).ShouldBeLessThan(5);
        }
        finally
        {
            TestContext.Current.TestOutputHelper!.WriteLine(cluster.Agent.Log);
        }

        Match Result() => Regex.Match(cluster.Agent.Log, "RESULT (?<json>{.*})", RegexOptions.None, Regex.InfiniteMatchTimeout);

        Task UntilAsync(Func<Task<bool>> condition, string what) => Eventually.TrueAsync(
            () => cluster.Agent.HasExited ? throw new InvalidOperationException("the machine stopped") : condition(), what);
    }
}
