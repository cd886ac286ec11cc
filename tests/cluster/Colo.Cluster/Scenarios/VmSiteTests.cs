using System.Diagnostics;
using System.Globalization;
using Colo.Cluster.Lab;
using Colo.Contracts;

namespace Colo.Cluster.Scenarios;

/// <summary>All nodes lose power under three VMs and PostgreSQL. COLO_SEED repeats the order of the nodes.</summary>
public sealed class VmSiteTests(KubeCluster cluster) : Scenario(cluster)
{
    /// <summary>Longer than the heartbeat timeout, so each node's absence could cause a failover.</summary>
    private static readonly TimeSpan BetweenNodes = TimeSpan.FromSeconds(6);

    private readonly int seed = int.TryParse(Environment.GetEnvironmentVariable("COLO_SEED"), CultureInfo.InvariantCulture, out int given)
        ? given
        : Random.Shared.Next();

    [Fact]
    public Task A_site_that_was_shut_down_returns_with_the_power() => SurviveAsync(async (vms, nodes) =>
    {
        long start = Stopwatch.GetTimestamp();
        string output = await KubeCluster.ColoctlAsync("site", "shutdown", "--deadline=80s");
        Measurements.Add("shutdown", Stopwatch.GetElapsedTime(start));
        TestContext.Current.TestOutputHelper?.WriteLine(output);
        output.ShouldContain("cleanly: 3 of 3");
        (await Task.WhenAll(OrderedVms.Names.Select(vms.StatusAsync))).Select(status => status.Record.LastStop!.Time)
            .ShouldBeInOrder(SortDirection.Descending);
        await Task.WhenAll(OrderedVms.Names.Select(vms.RequireInSyncAsync));

        // A primary that outlives its secondary's loss of power records Stale. The disks must stay equal.
        string primaries = await PrimariesAsync();
        foreach (Node node in nodes)
        {
            await node.KillAsync();
            await Task.Delay(BetweenNodes);
        }

        (await PrimariesAsync()).ShouldBe(primaries, "a volume has failed over");
        (await Task.WhenAll(OrderedVms.Names.Select(vms.StatusAsync))).ShouldAllBe(status => status.Reason == "SiteShutDown");
    });

    [Fact]
    public Task A_site_returns_after_the_graceful_shutdown_of_each_node() => SurviveAsync(async (vms, nodes) =>
    {
        await Task.WhenAll(nodes.Select(node => node.EnableGracefulShutdownAsync()));
        await Task.WhenAll(nodes.Select(WaitUntilKubeletHasItsPodsAsync));
        long start = Stopwatch.GetTimestamp();
        await Task.WhenAll(nodes.Select(node => node.ShutDownAsync()));
        Measurements.Add("shutdown", Stopwatch.GetElapsedTime(start));
        await Task.WhenAll(OrderedVms.Names.Select(vms.RequireInSyncAsync));
    });

    /// <param name="switchOff">Gets the nodes in a random order.</param>
    private async Task SurviveAsync(Func<OrderedVms, Node[], Task> switchOff)
    {
        Measurements.Add($"seed {seed}");
        Random random = new(seed);
        Node[] nodes = [.. Cluster.Nodes];
        OrderedVms vms = Own(new OrderedVms(Cluster));
        await vms.ApplyAsync();
        await using DatabaseClient client = new(Cluster.Nodes);
        Claim claim = await ClaimAsync(DatabaseClient.Server);
        await client.WaitForCommitsAsync();
        foreach (string name in OrderedVms.Names)
        {
            await vms.WaitProtectedAsync(name);
            await OrderedVms.RunAsync(name, $"echo {name} | tee /data/unflushed");
        }

        await vms.DelayStartsAsync();
        string[] fullCopies = FullCopies();
        fullCopies.ShouldNotBeEmpty("the agents' logs no longer show the first copy of a volume");
        random.Shuffle(nodes);
        await switchOff(vms, nodes);
        await Task.WhenAll(OrderedVms.Names.Select(vms.RequireCleanAsync));

        (long start, DateTimeOffset powerOn) = (Stopwatch.GetTimestamp(), DateTimeOffset.UtcNow);
        random.Shuffle(nodes);
        foreach (Node node in nodes)
        {
            await node.BootAsync();
            await Task.Delay(BetweenNodes);
        }

        foreach (string name in OrderedVms.Names)
        {
            (await OrderedVms.RunAsync(name, "cat /data/unflushed")).ShouldBe(name);
        }

        Measurements.Add("power to all guests", Stopwatch.GetElapsedTime(start));
        await Task.WhenAll(OrderedVms.Names.Select(vms.WaitProtectedAsync));
        (await Task.WhenAll(OrderedVms.Names.Select(vms.StatusAsync))).Select(status => BootTime(status.Record))
            .Prepend(powerOn).ShouldBeInOrder(SortDirection.Ascending);
        await claim.WaitProtectedAsync();
        await client.WaitForCommitsAsync();
        await client.VerifyAsync(await claim.NodeAsync());
        FullCopies().Except(fullCopies, StringComparer.Ordinal).ShouldBeEmpty();

        // A VM that fails over waits for the earlier ones in its pod.
        static DateTimeOffset BootTime(VmRecord record) =>
            new[] { record.Primary!.CreationTime, record.LastFailover?.StartTime + record.LastFailover?.Duration?.Value }.Max()!.Value;
    }

    /// <summary>A restarted kubelet takes its inhibitor lock first. A shutdown at that moment would stop no pod.</summary>
    private Task WaitUntilKubeletHasItsPodsAsync(Node node) => Poll.UntilAsync($"the kubelet of {node.Name} has its pods", async () =>
    {
        string uids = await Cluster.Kubectl.OutputAsync(
            "get", "pods", "-A", $"--field-selector=spec.nodeName={node.Name},status.phase=Running",
            "-o=jsonpath={.items[*].metadata.uid}");
        string known = (await Cluster.Kubectl.RunAsync("get", "--raw", $"/api/v1/nodes/{node.Name}/proxy/pods")).Output;
        return Array.Find(uids.Trim().Split(' '), uid => !known.Contains(uid, StringComparison.Ordinal));
    });

    private Task<string> PrimariesAsync() =>
        Cluster.Kubectl.OutputAsync("get", "rvol", "-A", "-o", "jsonpath={.items[*].status.currentPrimary}");

    private string[] FullCopies() =>
    [
        .. from node in Cluster.Nodes
           from pod in Directory.EnumerateDirectories(node.OnDisk("/var/log/pods"), "*-agent-*")
           from log in Directory.EnumerateFiles(pod, "*.log", SearchOption.AllDirectories)
           from line in File.ReadLines(log)
           where line.Contains("attached, resync Full", StringComparison.Ordinal)
           select line,
    ];
}
