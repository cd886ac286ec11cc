using Colo.Contracts;
using Colo.Operator.Snapshots;
using Colo.Operator.Tests.Kit;
using Colo.Operator.Tests.Snapshots;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

/// <summary>The primary is on a.</summary>
public sealed class ThreeCopiesTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    protected override IReadOnlyList<string> Letters => [];

    private ClusterSnapshots User => new(Cluster);

    [Fact]
    public async Task The_number_of_copies_changes_while_a_guest_writes()
    {
        await HostNodesAsync("a", "b", "c");
        await HostOperatorAsync();
        await ProtectedVolumeAsync(WithPrimaryOn("a"));
        await using GuestWriter guest = StartGuest();

        foreach (int replicas in new[] { 3, 2, 1, 3 })
        {
            await User.PatchVolumeAsync("v", $"{{'spec': {{'replicas': {replicas}}}}}");
            await ExpectCopiesAsync(guest, replicas);
        }

        await Cluster.EventAsync("v", "FullyReplicated");
        (await Cluster.StatusAsync("v", "term")).ShouldBe("1");
    }

    [Fact, Trait("Run", "rare")]
    public async Task After_the_death_of_the_primary_the_volume_can_fail_over_again()
    {
        await AddKillableNodeAsync("a");
        await HostNodesAsync("b", "c");
        await using GuestWriter guest = await StartVolumeAsync();

        await Cluster["a"].KillAsync();

        await Eventually.TrueAsync(async () => (await PairAsync()).Primary != Cluster.Node("a"), "another node is the primary");
        await guest.WaitForWritesAsync(20);
        await Cluster.StatusIsAsync("v", "copiesInSync", "2");
        await Cluster.PhaseAsync("v", "Protected");
        await Cluster.EventAsync("v", "CopyMissing");
        (await Cluster.ConditionAsync("v", "FullyReplicated", "message")).ShouldNotBeNull().ShouldContain(Cluster.Node("a"));

        await Cluster["a"].StartAsync();
        await ExpectCopiesAsync(guest, 3);
    }

    [Theory, Trait("Run", "rare")]
    [InlineData("a", "b", "c")]
    [InlineData("a", "c", "b")]
    [InlineData("b", "c", "a")]
    public async Task The_last_node_serves_every_write_if_two_die_at_once(string first, string second, string last)
    {
        await AddKillableNodeAsync(first);
        await AddKillableNodeAsync(second);
        await HostNodesAsync(last);
        await using GuestWriter guest = await StartVolumeAsync();

        await Task.WhenAll(Cluster[first].KillAsync(), Cluster[second].KillAsync());

        await Cluster.StatusIsAsync("v", "currentPrimary", Cluster.Node(last));
        await Cluster.PhaseAsync("v", "Degraded");
        await guest.WaitForWritesAsync(20);
        await guest.VerifyAsync();
        guest.Resume();

        await Task.WhenAll(Cluster[first].StartAsync(), Cluster[second].StartAsync());
        await ExpectCopiesAsync(guest, 3);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_snapshot_is_cut_on_each_copy_in_sync_and_the_absent_one_fetches_it()
    {
        await HostNodesAsync("a", "b");
        await AddKillableNodeAsync("c");
        await HostOperatorAsync();
        await CreateAsync();
        await User.GuestAsync("v", "write -P 1 0 2M");
        (await User.TakeAsync("monday", "v")).Nodes.Count.ShouldBe(3);

        await Cluster["c"].KillAsync();
        await User.GuestAsync("v", "write -P 2 1M 2M");
        (await User.TakeAsync("tuesday", "v")).Protection()!.Reason.ShouldBe("OnTwoOfThreeNodes");
        await User.GuestAsync("v", "write -P 3 0 4M");
        await Cluster["c"].StartAsync();
        await User.UntilAsync("tuesday", status => status.Protection()?.Reason == "OnAllNodes");

        await User.DeleteAsync("monday");
        await User.GoneAsync("monday");
        await SwitchOverAsync("c");
        RevertStatus answer = await User.RevertAsync("tuesday");
        answer.Done.ShouldBeTrue(answer.Message);
        await User.FilledAsync("v");
        await User.GuestAsync("v", "read -P 1 0 1M", "read -P 2 1M 2M", "read -P 0 3M 1M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_volume_stays_protected_while_one_of_three_copies_moves()
    {
        await HostNodesAsync("a", "b", "c");
        await using GuestWriter guest = await StartVolumeAsync();
        string? since = await Cluster.ConditionAsync("v", "Protected", "lastTransitionTime");
        await HostNodesAsync("d");

        await Cluster.Admin.OutputAsync("label", "node", Cluster.Node("c"), "colo.dev/excluded=true");

        string uid = await UidAsync();
        await Eventually.TrueAsync(() => !File.Exists(Cluster["c"].DiskPath(uid)), "the copy has left c");
        await ExpectCopiesAsync(guest, 3);
        (await Cluster.ConditionAsync("v", "Protected", "lastTransitionTime")).ShouldBe(since);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_volume_runs_on_two_nodes_until_a_third_joins()
    {
        await HostNodesAsync("a", "b");
        await HostOperatorAsync();
        await ProtectedVolumeAsync($"replicas: 3, {WithPrimaryOn("a")}");
        await using GuestWriter guest = StartGuest();
        await Eventually.TrueAsync(
            async () => await Cluster.ConditionAsync("v", "FullyReplicated", "reason") == "NoPlacement", "the condition names the cause");

        await HostNodesAsync("c");

        await ExpectCopiesAsync(guest, 3);
    }

    private async Task CreateAsync()
    {
        (string primary, _) = await ProtectedVolumeAsync($"replicas: 3, {WithPrimaryOn("a")}");
        await Cluster.StatusIsAsync("v", "copiesInSync", "3");

        // The placement does not wait for an agent that is slow to answer its first call.
        if (primary != Cluster.Node("a"))
        {
            await SwitchOverAsync("a");
        }
    }

    private async Task SwitchOverAsync(string letter)
    {
        await Cluster.Admin.OutputAsync(
            "annotate", "--overwrite", "-n", Cluster.Namespace, "rvol/v", $"colo.dev/switchover={Cluster.Node(letter)}");
        await Cluster.StatusIsAsync("v", "currentPrimary", Cluster.Node(letter));
        await Cluster.EventAsync("v", "SwitchedOver");
        await Eventually.TrueAsync(
            async () => await Cluster.ConditionAsync("v", "FullyReplicated", "status") == "True", "all copies are in sync again");
    }

    private async Task<GuestWriter> StartVolumeAsync()
    {
        await HostOperatorAsync();
        await CreateAsync();
        GuestWriter guest = StartGuest();
        await guest.WaitForWritesAsync(50);
        return guest;
    }

    private async Task<string> UidAsync() => (string)(await Cluster.VolumeAsync("v"))["metadata"]!["uid"]!;

    private async Task ExpectCopiesAsync(GuestWriter guest, int count)
    {
        string uid = await UidAsync();
        string[] Disks() => [.. Cluster.Agents.Values.Select(agent => agent.DiskPath(uid)).Where(File.Exists)];
        await Cluster.StatusIsAsync("v", "copiesInSync", $"{count}");
        await Eventually.TrueAsync(() => Disks().Length == count, $"there are {count} copies");
        await guest.WaitForWritesAsync(20);
        await guest.VerifyAsync();
        foreach (string disk in Disks().Skip(1))
        {
            (await Tool.RunAsync("cmp", Disks()[0], disk)).EnsureSuccess();
        }

        guest.Resume();
    }
}
