using System.Net;
using System.Net.Sockets;
using Colo.Testing;

namespace Colo.CsiNode.Tests;

// An upgrade stops the keeper and the agent in any order.
public sealed partial class RestartTests
{
    [Fact, Trait("Run", "rare")]
    public async Task A_keeper_that_is_stopped_without_an_agent_waits_for_the_next_one_which_waits_for_the_next_keeper()
    {
        Claim claim = await cluster.CreateAsync("block", primary: "b");
        await claim.StartPodAsync();
        (await cluster.Agent.TerminateAsync()).ShouldBe(0);
        (await Tool.RunAsync("/bin/kill", $"{Node.Keeper.Pid}")).EnsureSuccess();
        await Eventually.TrueAsync(() => Node.Keeper.Error.Contains("waits for the next agent"), "the keeper stays");
        await cluster.Agent.StartAsync();
        (await Node.Keeper.WaitAsync()).EnsureSuccess();

        (await Tool.RunAsync("/bin/kill", $"{cluster.Agent.Pid}")).EnsureSuccess();
        await claim.WriteAsync("while the agent waits");
        await Node.StartKeeperAsync();
        await cluster.Agent.WaitForExitAsync();
        await cluster.Agent.StartAsync();
        await claim.WriteAsync("resumed");
        await claim.StopPodAsync();
    }

    [Fact]
    public async Task The_unflushed_writes_of_a_pod_that_has_ended_survive_if_no_unstage_follows()
    {
        Claim claim = await cluster.CreateAsync("ext4");
        await claim.StartPodAsync();
        await Node.RunAsync($"echo unflushed >{claim.Data()}");

        await claim.UnpublishAsync();

        await Node.Keeper.DisposeAsync();
        await cluster.Agent.KillAsync();
        await Node.StartKeeperAsync();
        await cluster.Agent.StartAsync();
        await claim.UnstageAsync();
        await claim.StartPodAsync();
        (await claim.ReadAsync()).ShouldBe("unflushed");
        await claim.StopPodAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_agent_that_is_stopped_during_an_unstage_finishes_it()
    {
        Claim claim = await cluster.CreateAsync("ext4");
        await claim.StartPodAsync();
        await claim.UnpublishAsync();

        // The delay makes the unmount slower than the agent's exit.
        Node.Replace("umount", $"""mkdir {Node.File("signalled")} && kill {cluster.Agent.Pid} && sleep 3; exec $real "$@" """);
        Task unstage = claim.UnstageAsync();
        await cluster.Agent.WaitForExitAsync();

        Node.Restore("umount");
        string mounts = await Node.RunAsync("cat /proc/self/mountinfo");
        await cluster.Agent.StartAsync();
        await unstage;
        mounts.ShouldNotContain(claim.Name);
    }

    /// <summary>A listener plays the kubelet's health port.</summary>
    [Fact, Trait("Run", "rare")]
    public async Task A_node_that_shuts_down_serves_the_last_writes_of_its_pods_and_then_blocks_no_process()
    {
        Claim claim = await cluster.CreateAsync("block", primary: "b");
        await claim.StartPodAsync();
        using (TcpListener kubelet = new(IPAddress.Loopback, 0))
        {
            kubelet.Start();
            await Node.Keeper.DisposeAsync();
            await Node.StartKeeperAsync($"{((IPEndPoint)kubelet.LocalEndpoint).Port}", "360");
            await Eventually.TrueAsync(() => Node.Keeper.Error.Contains($"holds {claim.Name}"), "the keeper holds the device");
            (await kubelet.AcceptSocketAsync()).Dispose();

            // The agent asks the keeper while the kubelet still runs.
            await cluster.Agent.SignalAsync("TERM");
            (await kubelet.AcceptSocketAsync()).Dispose();
            await Tool.SignalAsync($"{Node.Keeper.Pid}", "TERM");
        }

        (await Node.Keeper.WaitAsync()).Error.ShouldContain("the kubelet has stopped");
        await claim.WriteAsync("saved at the end");
        await cluster.Agent.WaitForExitAsync();
        (await claim.TryWriteAsync("too late")).Error.ShouldContain("Input/output error");

        await Node.StartKeeperAsync();
        await cluster.Agent.StartAsync();
        await claim.StopPodAsync();
        await claim.StartPodAsync();
        (await claim.ReadAsync()).ShouldBe("saved at the end");
        await claim.StopPodAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_agent_needs_its_keeper_while_mkfs_runs_even_if_the_former_agent_started_it()
    {
        using HttpClient http = new();
        Claim claim = await cluster.CreateAsync("ext4");
        string hold = Node.File("hold");
        Node.Replace("mkfs.ext4", $""": >{hold}; while [ -e {hold} ]; do /bin/sleep 0.1; done; exec $real "$@" """);
        Task stage = Node.Client.NodeStageVolumeAsync(claim.StageRequest).ResponseAsync;
        await Eventually.TrueAsync(() => File.Exists(hold), "mkfs runs");
        Node.Restore("mkfs.ext4");
        (await HealthAsync()).ShouldBe("Degraded");

        await cluster.RestartAgentAsync();
        await stage.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
        await Node.RunAsync($"dd if={TestNode.LoopsOf(claim.Name).Single().Path} of=/dev/null bs=4k count=1 iflag=direct");
        (await HealthAsync()).ShouldBe("Degraded");

        File.Delete(hold);
        await Eventually.TrueAsync(async () => await HealthAsync() == "Healthy", "the keeper may be replaced");
        await claim.StartPodAsync();
        (await HealthAsync()).ShouldBe("Healthy");
        await claim.StopPodAsync();

        Task<string> HealthAsync() => http.GetStringAsync($"http://{cluster.Agent.MetricsAddress}/readyz");
    }
}
