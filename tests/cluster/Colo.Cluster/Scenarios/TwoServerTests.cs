using Colo.Cluster.Lab;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>Two storage nodes with a direct link, and a third node without copies.</summary>
public sealed class TwoServerTests(KubeCluster cluster) : Scenario(cluster)
{
    private const double LeastShare = 0.95;

    [Fact]
    public async Task Two_servers_with_a_vm_and_PostgreSQL_lose_their_link_and_then_each_node()
    {
        TwoServers site = await SiteAsync();
        Claim claim = await ClaimAsync(DatabaseClient.Server, node: site.First);
        await using DatabaseClient database = new(Cluster.Nodes);
        await database.WaitForCommitsAsync();
        Vm vm = Own(new Vm(Cluster, site.First, site.Second));
        await vm.ApplyVolumesAsync();
        await vm.ApplyAsync(ProtectionMode.Lockstep);
        await vm.BootIdAsync();
        VmRecord lockstep = (await vm.WaitProtectedAsync(site.First, site.Second)).Record;
        await using RecordClient client = new();
        (await site.ShareOfLinkAsync("lockstep and commits", WorkAsync)).ShouldBeGreaterThan(LeastShare);

        string record = await claim.FieldAsync("status.recordRevision");
        Measurements.Add("cut link: the VM paused for", await client.LongestPauseAsync(site.First.CutLinkAsync));
        await site.WaitForLinkAsync("NoAnswer");
        (await site.ShareOfLinkAsync("cut link", WorkAsync)).ShouldBeLessThan(1 - LeastShare);
        await site.First.HealAsync();
        await site.WaitForLinkAsync("Up");
        (await site.ShareOfLinkAsync("healed link", WorkAsync)).ShouldBeGreaterThan(LeastShare);
        (await claim.FieldAsync("status.recordRevision")).ShouldBe(record, "the secondary stays in sync");
        (await vm.StatusAsync()).Record.Secondary!.Token.ShouldBe(lockstep.Secondary!.Token, "the lockstep continues");

        foreach (Node node in Cluster.Nodes)
        {
            await site.First.CutLinkAsync();
            (await Cluster.PodsAsync("operator")).DistinctBy(pod => pod.Node).Count().ShouldBe(2);
            Measurements.Add($"{node.Name} killed: the VM paused for", await client.LongestPauseAsync(node.KillAsync));
            await database.WaitForCommitsAsync(except: node);
            await Cluster.HealthyAsync();
            await claim.WaitProtectedAsync();
            await vm.WaitAsync("Protected", status => status.Phase == VmPhase.Protected);
        }

        await database.VerifyAsync(await claim.NodeAsync());
        await vm.VerifyAsync(client);
        Directory.GetDirectories(site.Third.OnDisk("/var/lib/colo/default"), "*-*").ShouldBeEmpty();

        async Task WorkAsync()
        {
            await DatabaseClient.ExecuteAsync(
                await claim.NodeAsync(), "CREATE TABLE bulk AS SELECT generate_series(1, 500000); CHECKPOINT; DROP TABLE bulk");
            await client.WaitForRecordsAsync();
        }
    }

    [Fact]
    public async Task Two_servers_with_a_vm_migrate_over_their_link_and_take_over_fast()
    {
        TwoServers site = await SiteAsync();
        Vm vm = Own(new Vm(Cluster, site.First, site.Second));
        await vm.ApplyVolumesAsync();
        await vm.ApplyAsync(ProtectionMode.Restart);
        await vm.BootIdAsync();
        await vm.WaitProtectedAsync(site.First, secondary: null);
        await using RecordClient client = new();

        double share = await site.ShareOfLinkAsync("migration", async () =>
        {
            await KubeCluster.ColoctlAsync("vm", "migrate", vm.Name);
            await vm.WaitProtectedAsync(site.Second, secondary: null);
        });
        share.ShouldBeGreaterThan(LeastShare);

        await vm.ApplyAsync(ProtectionMode.Lockstep);
        await vm.WaitProtectedAsync(site.Second, site.First);
        await new PageSections("../failover.md", $"VOLUMES={vm.Name}-boot {vm.Name}-data").RunAsync("A failover in about a second");
        await Cluster.Kubectl.OutputAsync(
            "patch", "rvol", $"{vm.Name}-boot", $"{vm.Name}-data", "--type=merge",
            "-p", """{"spec": {"failover": {"heartbeatTimeout": "500ms"}}}""");
        foreach ((Node victim, string role) in ((Node, string)[])[(site.First, "secondary"), (site.Second, "primary")])
        {
            await site.LeadOnThirdAsync();
            await client.WaitForRecordsAsync();
            Measurements.Add($"{role} killed: the VM paused for", await client.LongestPauseAsync(victim.KillAsync));
            await Cluster.HealthyAsync();
            await vm.WaitAsync("Protected", status => status.Phase == VmPhase.Protected);
        }

        await vm.VerifyAsync(client);
    }

    [Fact]
    public async Task Alert_for_a_wrong_MTU_and_a_wrong_subnet_while_a_pod_writes_from_the_third_node()
    {
        TwoServers site = await SiteAsync();
        Claim claim = await ClaimAsync(DatabaseClient.Server, node: site.Third);
        (await claim.NodeAsync()).ShouldBe(site.Third);
        await using DatabaseClient database = new([site.Third]);
        await database.WaitForCommitsAsync();
        await using OnCall onCall = await OnCall.StartAsync(pools: 2);
        await onCall.WaitForGraphsAsync(DashboardPart.ReplicationNetwork);

        await site.First.ShellAsync("ip link set eth2 mtu 1500");
        try
        {
            await site.WaitForLinkAsync("DropsLargePackets");
            (await onCall.CheckAsync("ColoReplicationNetworkDown", "node2")).ShouldContain("drops packets of 9000 bytes");
        }
        finally
        {
            await site.First.ShellAsync("ip link set eth2 mtu 9000");
        }

        await onCall.RemedyAsync();
        foreach ((string value, string cause) in ((string, string)[])[("10.9.0.0/24", "has no IPv4 address"), ("10.66", "must be subnets")])
        {
            await Cluster.Kubectl.OutputAsync("annotate", "--overwrite", "node", "node1", $"colo.dev/replication-network={value}");
            await Poll.UntilAsync(cause, async () =>
                $"{await site.NetworkOfAsync(site.First)}" is var now && now.Contains(cause, StringComparison.Ordinal) ? null : now);
        }

        await Cluster.Kubectl.OutputAsync("annotate", "--overwrite", "node", "node1", "colo.dev/replication-network=eth2");
        await site.WaitForLinkAsync("Up");
        await database.WaitForCommitsAsync();
        database.Errors.ShouldBe(0);
        await database.VerifyAsync(site.Third);
    }

    /// <summary>The former primary still runs, and continues with the requests that it had.</summary>
    [Fact]
    public async Task A_needless_fast_failover_loses_nothing()
    {
        Volume volume = await VolumeAsync(spec: "failover: {heartbeatTimeout: 500ms}");
        await using GuestWriter old = volume.WriterOn(volume.Primary);
        await using GuestWriter successor = volume.WriterOn(volume.Secondary);

        TimeSpan gap = await TakeoverAsync(old, successor, () => volume.Primary.SignalAsync("STOP", "colo-agent.dll"));
        await volume.Primary.SignalAsync("CONT", "colo-agent.dll");
        await volume.WaitProtectedAsync();

        Measurements.Add("freeze to first answer on the other node", gap);
        await successor.DisposeAsync();
        await old.DisposeAsync();
        AssertNoOverlap(old, successor);
        await volume.VerifyAsync();
    }

    private async Task<TwoServers> SiteAsync()
    {
        TwoServers site = Own(new TwoServers(Cluster));
        await site.ApplyAsync();
        return site;
    }
}
