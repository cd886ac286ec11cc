using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class SwitchoverTests
{
    private static readonly VolumeIntent ToB = new() { SwitchOverTo = "node-b" };

    [Fact]
    public void It_checkpoints_then_stops_the_primary_before_the_record_changes()
    {
        VolumePlan plan = Given.Plan(Given.Record(), Given.Primary(), Given.Secondary(), intent: ToB);

        plan.Switchover!.Step.ShouldBe(SwitchoverStep.HoldWrites);
        plan.Actions.ShouldBe([
            new VolumeAction.CheckCandidate("node-b", 8, RecoveryPoint.LatestWrite), new VolumeAction.Checkpoint("node-a", 7, "switchover"),
            new VolumeAction.HoldWrites("node-a", 7)]);
    }

    [Fact]
    public void The_record_is_swapped_only_when_the_primary_has_stopped_serving()
    {
        VolumePlan plan = Given.Plan(Given.Record(), Given.Empty("node-a"), Given.Secondary() with { Connected = false }, intent: ToB);

        plan.Switchover!.Step.ShouldBe(SwitchoverStep.RecordSwap);
        plan.Actions[0].ShouldBe(new VolumeAction.CheckCandidate("node-b", 8, RecoveryPoint.LatestWrite));
        plan.Actions[1].ShouldBeOfType<VolumeAction.ReplaceRecord>().Next
            .ShouldBe(new VolumeRecord(Given.Uid, 8, "node-b", "node-a", SecondaryState.InSync));
        plan.Actions[2].ShouldBe(new VolumeAction.Promote("node-b", 8, RecoveryPoint.LatestWrite, WaitForSecondary: true));
        plan.IfRefused.ShouldHaveSingleItem().ShouldBe(new VolumeAction.PreparePrimary("node-a", 7, MustExist: true));
    }

    [Fact]
    public void Given_up_before_the_swap_the_old_primary_serves_again()
    {
        VolumePlan plan = Given.Plan(Given.Record(), Given.Empty("node-a"), Given.Secondary() with { Connected = false });

        plan.Actions.ShouldBe([new VolumeAction.PreparePrimary("node-a", 7, MustExist: true)]);
    }

    [Fact]
    public void After_the_swap_it_is_completed_with_the_latest_write_whatever_the_spec_says_of_failover()
    {
        ReplicatedVolumeSpec spec = Given.Spec() with { Failover = new FailoverSpec { RecoveryPoint = RecoveryPoint.LastCheckpoint } };
        VolumeRecord swapped = new(Given.Uid, 8, "node-b", "node-a", SecondaryState.InSync);

        VolumePlan plan = Given.Plan(swapped, Given.Empty("node-a"), Given.Secondary(term: 7), spec, ToB);

        plan.Actions.ShouldBe([new VolumeAction.Promote("node-b", 8, RecoveryPoint.LatestWrite)]);
        // Only a failover records Stale. A pending switchover does not change its recovery point.
        Given.Plan(swapped with { SecondaryState = SecondaryState.Stale }, Given.Empty("node-a"), Given.Secondary(term: 7), spec, ToB)
            .Actions.ShouldBe([new VolumeAction.Promote("node-b", 8, RecoveryPoint.LastCheckpoint)]);
    }

    [Theory]
    [InlineData(SecondaryState.Stale)]
    [InlineData(SecondaryState.Syncing)]
    public void It_does_not_begin_towards_a_copy_that_is_not_in_sync(SecondaryState state)
    {
        VolumePlan plan = Given.Plan(Given.Record(state), Given.Primary(), Given.Secondary(), intent: ToB);

        plan.Switchover!.Step.ShouldBe(SwitchoverStep.NotReady);
        plan.Actions.ShouldNotContain(a => a is VolumeAction.HoldWrites || a is VolumeAction.ReplaceRecord);
    }

    [Theory]
    [InlineData(SecondaryState.InSync, 0)]
    [InlineData(SecondaryState.Syncing, 1)]
    public void A_request_waits_if_only_the_report_of_the_target_still_says_Syncing(SecondaryState recorded, int answers)
    {
        ObservedReplica target = Given.Secondary() with { State = ReplicaState.Syncing };
        VolumeInput input = Given.Input(Given.Record(recorded), Given.Primary(), target) with { Intent = ToB };

        RequestResults.Evaluate("v", VolumePlanner.Plan(input), input).Count.ShouldBe(answers);
    }

    [Fact]
    public void It_is_done_when_the_target_serves_and_the_former_primary_is_taken_in_again()
    {
        VolumeRecord swapped = new(Given.Uid, 8, "node-b", "node-a", SecondaryState.Stale);
        ObservedReplica serving = new("node-b", TimeSpan.Zero) { Role = Role.Primary, State = ReplicaState.Degraded, Term = 8 };

        VolumePlan plan = Given.Plan(swapped, Given.Empty("node-a"), serving, intent: ToB);

        plan.Switchover!.Step.ShouldBe(SwitchoverStep.Done);
        plan.Actions[0].ShouldBe(new VolumeAction.PrepareSecondary("node-a", 8, "node-b"));
    }

    [Fact]
    public void A_primary_that_dies_in_the_middle_is_followed_by_the_same_target()
    {
        VolumePlan plan = Given.Plan(Given.Record(), Given.Silent("node-a", 10), Given.Secondary() with { Connected = false }, intent: ToB);

        plan.State.ShouldBe(VolumeState.TakingOver);
    }
}
