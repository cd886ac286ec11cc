using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class FillPlannerTests
{
    private static readonly ReplicatedVolumeSpec Spec = Given.Spec() with { Source = new() { Url = "http://images/disk" } };
    private static readonly VolumeFill Copied = new() { State = FillState.Copied, Source = Spec.Source.Id, Version = "v", Bytes = 4096 };
    private static readonly ObservedReplica Primary = Given.Primary() with { Fill = FillState.Pending };
    private static readonly ObservedReplica Secondary = Given.Secondary() with { Fill = FillState.Pending };

    [Fact]
    public void A_copy_is_completed_after_a_checkpoint_and_the_secondary_learns_of_it_first() =>
        Given.Plan(Given.Record() with { Fill = Copied }, Primary, Secondary, Spec).Actions.Select(a => a.GetType().Name)
            .ShouldBe(["Checkpoint", "ReplaceRecord", "PrepareSecondary", "ApplySettings"]);

    [Fact]
    public void A_copy_of_a_former_source_is_not_completed() =>
        Given.Plan(Given.Record() with { Fill = Copied with { Source = "former" } }, Primary, Secondary, Spec).Actions[0]
            .ShouldBeOfType<VolumeAction.ReplaceRecord>().Next.Fill.ShouldBe(new() { Source = Spec.Source.Id });

    [Theory]
    [InlineData(false, RecoveryPoint.LatestWrite, FillState.Copied)]
    [InlineData(true, RecoveryPoint.LatestWrite, FillState.Pending)]
    [InlineData(false, RecoveryPoint.LastCheckpoint, FillState.Pending)]
    public void A_takeover_that_may_lose_writes_restarts_an_incomplete_fill(bool isForced, RecoveryPoint point, FillState expected)
    {
        VolumeFill After(VolumeFill fill) =>
            (Given.Record() with { Fill = fill }).TakenOver("node-b", SecondaryState.Stale, isForced, point).Fill!;

        (After(Copied).State, After(Copied).Bytes > 0).ShouldBe((expected, expected == FillState.Copied));
        After(Copied with { State = FillState.Complete }).State.ShouldBe(FillState.Complete);
    }

    [Theory]
    [InlineData(FillState.Pending, FillState.Pending, FillState.Pending)]
    [InlineData(FillState.Pending, FillState.Complete, FillState.Complete)]
    [InlineData(FillState.Unspecified, FillState.Unspecified, null)]
    public void A_lost_record_gets_its_fill_from_the_replicas(FillState primary, FillState secondary, FillState? expected)
    {
        ObservedReplica serving = Primary with { Fill = primary, PeerNode = "node-b", RecordedSecondary = SecondaryState.InSync };
        VolumeRecord rebuilt = Given.Plan(null, serving, Secondary with { Fill = secondary }, Spec).Actions.ShouldHaveSingleItem()
            .ShouldBeOfType<VolumeAction.CreateRecord>().Record;

        (rebuilt.Fill?.State).ShouldBe(expected);
    }

    [Fact]
    public void A_rebuilt_record_does_not_call_a_disk_filled_because_a_copy_of_another_branch_is()
    {
        ObservedReplica unfilled = Given.Primary() with { Fill = FillState.Pending, Content = "blank", Connected = false };
        ObservedReplica filled = Given.Secondary() with { Fill = FillState.Complete, Content = "used", Connected = false };

        VolumePlan plan = Given.Plan(null, unfilled, filled, Spec);

        plan.Actions.ShouldBeEmpty();
        plan.Message.ShouldContain("node-b has a copy that is");
    }

    [Fact]
    public void A_copy_that_has_stored_a_guest_is_never_filled_again() =>
        FillPlanner.Recovered(Given.Input(null, Given.Silent("node-a", 60), Secondary with { Fill = FillState.Pending, RevokedBelow = 9 }))
            .ShouldNotBeNull().State.ShouldBe(FillState.Complete);

    [Fact]
    public void An_edit_of_the_record_neither_skips_nor_repeats_a_fill()
    {
        VolumePlan skipped = Given.Plan(Given.Record(), Primary, Secondary, Spec);
        skipped.Phase.ShouldBe(VolumePhase.Provisioning);
        skipped.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.ReplaceRecord>().Next.AwaitsFill.ShouldBeTrue();

        Given.Plan(Given.Record() with { Fill = new() }, Primary with { Fill = FillState.Complete }, Secondary, Spec).Actions
            .ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.ReplaceRecord>().Next.Fill!.State.ShouldBe(FillState.Complete);
    }
}
