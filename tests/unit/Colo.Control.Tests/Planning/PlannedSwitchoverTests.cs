using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class PlannedSwitchoverTests
{
    private static readonly NodeFacts A = PlacementTests.Node("node-a");
    private static readonly NodeFacts B = PlacementTests.Node("node-b");

    [Fact]
    public void The_primary_moves_off_a_cordoned_node_without_loss()
    {
        VolumePlan plan = Plan([A with { Schedulable = false }, B], Given.Record(), Given.Primary(), Given.Secondary());

        plan.State.ShouldBe(VolumeState.SwitchingOver);
        plan.Actions.ShouldBe([
            new VolumeAction.CheckCandidate("node-b", 8, RecoveryPoint.LatestWrite), new VolumeAction.Checkpoint("node-a", 7, "switchover"),
            new VolumeAction.HoldWrites("node-a", 7)]);
        plan.Message.ShouldContain("node-a is cordoned");
        plan.TargetPrimary.ShouldBe("node-b");
        plan.Switchover.ShouldBeNull("no switchover was requested");
    }

    [Fact]
    public void It_waits_until_the_other_copy_is_in_sync()
    {
        VolumePlan plan = Plan(
            [A with { Schedulable = false }, B], Given.Record(SecondaryState.Syncing), Given.Primary(stage: ReplicaState.Syncing),
            Given.Secondary());

        plan.State.ShouldBe(VolumeState.Syncing);
    }

    [Fact]
    public void Where_both_nodes_are_cordoned_it_stays() =>
        Plan([A with { Schedulable = false }, B with { Schedulable = false }], Given.Record(), Given.Primary(), Given.Secondary())
            .State.ShouldBe(VolumeState.Protected);

    [Fact]
    public void A_secondary_on_a_cordoned_node_stays() =>
        Plan([A, B with { Schedulable = false }], Given.Record(), Given.Primary(), Given.Secondary()).State.ShouldBe(VolumeState.Protected);

    [Fact]
    public void A_changed_primaryNode_is_a_switchover_and_an_unchanged_one_is_not()
    {
        Plan([A, B], Given.Record(), Given.Primary(), Given.Secondary(), preferred: "node-b", before: "").State
            .ShouldBe(VolumeState.SwitchingOver);
        Plan([A, B], Given.Record(), Given.Primary(), Given.Secondary(), preferred: "node-b", before: "node-b").State
            .ShouldBe(VolumeState.Protected);
        Plan([A, B], Given.Record(), Given.Primary(), Given.Secondary(), preferred: "node-b", before: null).State
            .ShouldBe(VolumeState.Protected);
    }

    [Fact]
    public void A_primaryNode_that_holds_no_copy_is_reported()
    {
        VolumePlan plan = Plan([A, B], Given.Record(), Given.Primary(), Given.Secondary(), preferred: "node-z", before: "");

        plan.State.ShouldBe(VolumeState.Protected);
        plan.Unapplied.ShouldNotBeNull().Reason.ShouldBe(UnappliedSpec.NotAReplica);
    }

    private static VolumePlan Plan(
        NodeFacts[] candidates, VolumeRecord record, ObservedReplica a, ObservedReplica b, string preferred = "", string? before = null)
    {
        ReplicatedVolumeSpec spec = Given.Spec() with { Placement = new PlacementSpec { PrimaryNode = preferred } };
        return VolumePlanner.Plan(
            new VolumeInput(Given.Uid, spec, record, [a, b], VolumeIntent.None) { Candidates = candidates, PrimaryNodeBefore = before });
    }
}
