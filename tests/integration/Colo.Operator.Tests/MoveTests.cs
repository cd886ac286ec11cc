using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

/// <summary>The primary is on a. The secondary moves from b to c while a guest writes.</summary>
public sealed class MoveTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    protected override IReadOnlyList<string> Letters => [];

    [Fact, Trait("Run", "rare")]
    public async Task A_volume_stays_protected_while_its_secondary_moves()
    {
        await HostNodesAsync("a", "b", "c");
        await HostOperatorAsync();
        await using GuestWriter guest = await StartVolumeAsync();
        string? since = await Cluster.ConditionAsync("v", "Protected", "lastTransitionTime");

        await ExcludeAsync("b");
        await ExpectCopiesAsync(guest, "a", "c");

        (await Cluster.ConditionAsync("v", "Protected", "lastTransitionTime")).ShouldBe(since);
        Cluster["a"].Log.ShouldNotContain("Stale");
        await Cluster.EventAsync("v", "SecondaryMoves");
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_loss_of_the_new_node_leaves_the_secondary_in_sync()
    {
        await HostNodesAsync("a", "b");
        await AddKillableNodeAsync("c");
        await using GuestWriter guest = await MoveUntilAsync("AttachSecondary");

        await Cluster["c"].KillAsync();
        await guest.WaitForWritesAsync(50);
        await HostNodesAsync("d");
        await HostOperatorAsync();

        await ExpectCopiesAsync(guest, "a", "d");
        Cluster["a"].Log.ShouldNotContain("Stale");
    }

    [Theory, Trait("Run", "rare")]
    [InlineData("AttachSecondary")]
    [InlineData("InSync")]
    public async Task A_cancelled_move_keeps_the_secondary_and_deletes_the_new_copy(string step)
    {
        await HostNodesAsync("a", "b", "c");
        await using GuestWriter guest = await MoveUntilAsync(step);

        await Cluster.Admin.OutputAsync("label", "node", Cluster.Node("b"), "colo.dev/excluded-");
        await HostOperatorAsync();

        await ExpectCopiesAsync(guest, "a", "b");
        Cluster["a"].Log.ShouldNotContain("Stale");
    }

    [Theory, Trait("Run", "rare")]
    [InlineData("Prepare", "b")]
    [InlineData("InSync", "bc")]
    [InlineData("Swap", "c")]
    public async Task A_failover_in_a_move_loses_no_write(string step, string successors)
    {
        await AddKillableNodeAsync("a");
        await HostNodesAsync("b", "c");
        await using GuestWriter guest = await MoveUntilAsync(step);

        await Cluster["a"].KillAsync();
        await HostOperatorAsync();

        await Cluster.StatusIsAsync("v", "term", "2");
        (await Cluster.StatusAsync("v", "currentPrimary")).ShouldBeOneOf([.. successors.Select(letter => Cluster.Node($"{letter}"))]);
        await guest.WaitForWritesAsync(20);
        await guest.VerifyAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_restarts_after_the_swap_does_not_copy_its_disk_again()
    {
        await AddKillableNodeAsync("a");
        await HostNodesAsync("b", "c");
        await using GuestWriter guest = await MoveUntilAsync("Swap");

        await Cluster["a"].KillAsync();
        await Cluster["a"].StartAsync();
        await HostOperatorAsync();

        await ExpectCopiesAsync(guest, "a", "c");
        Cluster["a"].Log.ShouldNotContain("Full", Case.Sensitive);
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_present_secondary_keeps_its_checkpoint_until_the_swap()
    {
        await HostNodesAsync("a", "b", "c");
        await using GuestWriter guest = await MoveUntilAsync("InSync", ", checkpoint: {interval: 0s}");

        await guest.PauseAsync();
        string view = (await Cluster.StatusAsync("v", "endpoint.secondaryUri"))!;
        (await Tool.RunAsync("qemu-io", "-r", "-f", "raw", "-c", "read -P 0 0 16M", view)).EnsureSuccess();
    }

    private async Task<GuestWriter> StartVolumeAsync(string spec = "")
    {
        await ExcludeAsync("c");
        await ProtectedVolumeAsync(
            $"size: 16Mi, placement: {{primaryNode: {Cluster.Node("a")}, secondaryNode: {Cluster.Node("b")}}}{spec}");
        await Cluster.Admin.OutputAsync("label", "node", Cluster.Node("c"), "colo.dev/excluded-");
        GuestWriter guest = StartGuest();
        await guest.WaitForWritesAsync(50);
        return guest;
    }

    private Task<string> ExcludeAsync(string letter) =>
        Cluster.Admin.OutputAsync("label", "node", Cluster.Node(letter), "colo.dev/excluded=true");

    /// <summary>The operator dies after this step, and the guest writes some more.</summary>
    private async Task<GuestWriter> MoveUntilAsync(string step, string spec = "")
    {
        await using MortalOperator first = await MortalOperator.StartAsync(Cluster, int.MaxValue);
        GuestWriter guest = await StartVolumeAsync(spec);
        first.Mortality.AfterStep = name =>
        {
            // On a busy machine, b may be attached again before the move begins.
            if (name == (step is "InSync" or "Swap" ? "AttachSecondary" : step)
                && (name != "AttachSecondary" || Cluster.StatusAsync("v", "nextSecondary").GetAwaiter().GetResult() is not null))
            {
                first.Mortality.Kill();
            }
        };
        await ExcludeAsync("b");
        await first.Mortality.Died;
        (await Cluster.StatusAsync("v", "nextSecondary")).ShouldBe(Cluster.Node("c"));
        if (step is "InSync" or "Swap")
        {
            // The primary records that without an operator.
            await Eventually.TrueAsync(
                async () => (await Cluster.VolumeAsync("v"))["status"]!["otherSecondaries"]?[0]!["state"]!.ToString() == "InSync",
                "the new copy is in sync");
        }

        if (step == "Swap")
        {
            // No call follows this change of the record, so the primary is still attached to b.
            await using MortalOperator second = await MortalOperator.StartAsync(Cluster, int.MaxValue);
            second.Mortality.AfterStep = _ =>
            {
                if (Cluster.StatusAsync("v", "nextSecondary").GetAwaiter().GetResult() is null)
                {
                    second.Mortality.Kill();
                }
            };
            await Eventually.TrueAsync(async () => await Cluster.StatusAsync("v", "nextSecondary") is null, "b has left the record");
        }

        await guest.WaitForWritesAsync(50);
        return guest;
    }

    private async Task ExpectCopiesAsync(GuestWriter guest, string primary, string secondary)
    {
        string uid = (string)(await Cluster.VolumeAsync("v"))["metadata"]!["uid"]!;
        await Cluster.StatusIsAsync("v", "currentSecondary", Cluster.Node(secondary));
        await Eventually.TrueAsync(
            () => Cluster.Agents.Values.Count(agent => !agent.HasExited && File.Exists(agent.DiskPath(uid))) == 2, "two copies are left");
        await Cluster.PhaseAsync("v", "Protected");
        await guest.WaitForWritesAsync(20);
        await guest.VerifyAsync();
        (await Tool.RunAsync("cmp", Cluster[primary].DiskPath(uid), Cluster[secondary].DiskPath(uid))).EnsureSuccess();
    }
}
