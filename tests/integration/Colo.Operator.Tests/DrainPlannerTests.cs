using Colo.Contracts;
using Colo.Operator.Drains;

namespace Colo.Operator.Tests;

public sealed class DrainPlannerTests
{
    private static readonly ReplicatedVolumeStatus Served = new()
    {
        Phase = VolumePhase.Protected,
        CurrentPrimary = "a",
        CurrentSecondary = "b",
        SecondaryState = SecondaryState.InSync,
        Replicas = [new() { Node = "a", InSync = true }],
        Conditions = [new() { Type = ConditionType.Ready, Status = "True", Reason = "Serving", Message = "" }],
    };

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_secondary_that_catches_up_holds_the_drain_only_of_an_excluded_node(bool isExcluded) =>
        Drain("b", Served with { SecondaryState = SecondaryState.Stale }, isExcluded).NeedsGuard.ShouldBe(isExcluded);

    [Theory]
    [InlineData("a")]
    [InlineData("b")]
    public void A_drain_names_the_obstacle_of_a_move(string node) =>
        Drain(node, Served with { NextSecondary = "c", Message = "the pool of c is full" }, isExcluded: false)
            .WaitReason.ShouldNotBeNull().ShouldContain("the pool of c is full");

    [Theory]
    [InlineData("NoPlacement", false)]
    [InlineData("Growing", true)]
    public void Only_a_copy_that_cannot_move_releases_an_excluded_node(string reason, bool waits)
    {
        VolumeCondition unapplied = new() { Type = ConditionType.SpecApplied, Status = "False", Reason = reason };

        Drain("b", Served with { Conditions = [.. Served.Conditions, unapplied] }, isExcluded: true).NeedsGuard.ShouldBe(waits);
    }

    [Theory]
    [InlineData(false, false), InlineData(true, false), InlineData(true, true)]
    public void A_VM_keeps_the_guard_of_a_node_that_no_volume_needs(bool isDraining, bool isDrainAllowed)
    {
        DrainNode node = new("a", []) { IsDraining = isDraining, IsDrainAllowed = isDrainAllowed };
        Dictionary<string, DrainNode> nodes = new(StringComparer.Ordinal) { ["a"] = node };

        DrainPlan plan = DrainPlanner.Plan(node with { Vms = ["shop/erp"] }, nodes);

        (plan.NeedsGuard, DrainPlanner.Plan(node, nodes).NeedsGuard).ShouldBe((true, false));
        (plan.WaitReason?.Contains("the VM shop/erp", StringComparison.Ordinal) == true).ShouldBe(isDraining);
    }

    [Fact]
    public void A_VM_holds_its_node_until_it_has_migrated_been_taken_over_or_shut_down()
    {
        VmRecord runs = new() { Primary = new() { Node = "a", Token = 1 } };
        VmRecord takenOver = runs with { Secondary = new() { Node = "b", Token = 2 }, Failover = new() { Node = "b" } };

        DrainPlanner.NodeHeldBy(new() { Record = runs, HoldsNode = true }).ShouldBe("a");
        DrainPlanner.NodeHeldBy(new() { Record = takenOver }).ShouldBe("a");
        DrainPlanner.NodeHeldBy(new() { Record = runs with { ShutdownTime = DateTimeOffset.UnixEpoch } }).ShouldBe("a");
        DrainPlanner.NodeHeldBy(new() { Record = runs }).ShouldBeNull();
    }

    /// <summary>The nodes b and c are drained, and the copy on b is in sync.</summary>
    [Theory]
    [InlineData(SecondaryState.InSync, true, false)]
    [InlineData(SecondaryState.InSync, false, true)]
    [InlineData(SecondaryState.Syncing, true, true)]
    [InlineData(SecondaryState.Stale, false, true)]
    [InlineData(SecondaryState.None, false, false)]
    public void The_last_secondary_in_sync_waits_for_a_third_copy_that_is_away(SecondaryState third, bool answers, bool waits)
    {
        ReplicatedVolume volume = new()
        {
            Metadata = new() { Name = "v" },
            Spec = new() { Size = new(1 << 20), Replicas = 3 },
            Status = Served with { OtherSecondaries = third == SecondaryState.None ? null : [new("c", third)] },
        };
        Dictionary<string, DrainNode> nodes = "abc"
            .Select(n => new DrainNode($"{n}", [volume]) { AgentAnswers = n != 'c' || answers, IsDraining = n != 'a', IsGuarded = true })
            .ToDictionary(node => node.Name);

        (DrainPlanner.Plan(nodes["b"], nodes).WaitReason?.Contains("until that on c is in sync") == true).ShouldBe(waits);
        DrainPlanner.Plan(nodes["c"], nodes).NeedsGuard.ShouldBeFalse();
        DrainPlanner.Plan(nodes["b"] with { IsDrainAllowed = true }, nodes).NeedsGuard.ShouldBeFalse();
    }

    private static DrainPlan Drain(string name, ReplicatedVolumeStatus status, bool isExcluded)
    {
        ReplicatedVolume volume = new() { Metadata = new() { Name = "v" }, Spec = new() { Size = new(1 << 20) }, Status = status };
        Dictionary<string, DrainNode> nodes = new[] { "a", "b" }.ToDictionary(
            node => node,
            node => new DrainNode(node, [volume])
            {
                AgentAnswers = true,
                IsGuarded = true,
                IsDraining = node == name,
                IsExcluded = isExcluded && node == name,
            },
            StringComparer.Ordinal);
        return DrainPlanner.Plan(nodes[name], nodes);
    }
}
