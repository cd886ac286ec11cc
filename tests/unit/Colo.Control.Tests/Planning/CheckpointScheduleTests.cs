using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class CheckpointScheduleTests
{
    [Fact]
    public void It_is_due_after_the_interval_and_not_before()
    {
        Actions(Given.Primary() with { SinceCheckpoint = TimeSpan.FromSeconds(29.9) }).ShouldBeEmpty();
        Actions(Given.Primary() with { SinceCheckpoint = TimeSpan.FromSeconds(30) }).ShouldHaveSingleItem()
            .ShouldBeOfType<VolumeAction.Checkpoint>();
    }

    [Fact]
    public void An_interval_of_zero_means_only_on_request()
    {
        ReplicatedVolumeSpec spec = Given.Spec() with { Checkpoint = new CheckpointSpec { Interval = default(Duration) } };
        ObservedReplica primary = Given.Primary() with { SinceCheckpoint = TimeSpan.FromDays(1) };

        Actions(primary, spec).ShouldBeEmpty();
        Actions(primary, spec, new VolumeIntent { Checkpoint = true }).ShouldHaveSingleItem();
    }

    [Fact]
    public void A_volume_whose_failover_gives_the_latest_write_takes_none_by_default()
    {
        ReplicatedVolumeSpec spec = Given.Spec() with { Checkpoint = new CheckpointSpec() };
        ObservedReplica primary = Given.Primary() with { SinceCheckpoint = TimeSpan.FromDays(1) };

        Actions(primary, spec).ShouldBeEmpty();
        Actions(primary, spec, new VolumeIntent { Checkpoint = true }).ShouldBeEmpty();
        Actions(primary, spec with { Failover = new FailoverSpec { RecoveryPoint = RecoveryPoint.LastCheckpoint } }).ShouldHaveSingleItem();
    }

    [Fact]
    public void A_running_secondary_learns_that_the_volume_takes_checkpoints_from_now_on()
    {
        ObservedReplica without = Given.Secondary() with { KeepsCheckpoint = false };

        Given.Plan(Given.Record(), Given.Primary(), without).Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.PrepareSecondary>();
        Given.Plan(Given.Record(), Given.Primary(), without with { KeepsCheckpoint = true }).Actions.ShouldBeEmpty();
    }

    [Fact]
    public void A_missing_checkpoint_is_not_retried_at_once()
    {
        ObservedReplica primary = Given.Primary() with { SinceCheckpoint = TimeSpan.FromMilliseconds(100) };

        Given.Plan(Given.Record(), primary, Given.Secondary() with { HoldsCheckpoint = false }).Actions.ShouldBeEmpty();
    }

    [Fact]
    public void A_volume_is_not_protected_while_its_primary_copies_lost_writes_back()
    {
        ObservedReplica primary = Given.Primary() with { RecoversWrites = true, VerifyWanted = true, VerifyBytesPerSecond = 0 };

        VolumePlan plan = Given.Plan(Given.Record(), primary, Given.Secondary());

        plan.Phase.ShouldBe(VolumePhase.Degraded);
        plan.Message.ShouldContain("Do not stop node-b");
        plan.Actions.OfType<VolumeAction.Verify>().ShouldBeEmpty("a verify would be rejected, and would delay changes of the spec");
    }

    [Fact]
    public void A_secondary_without_a_checkpoint_gets_one_at_once_and_the_volume_is_not_protected_before_if_a_failover_gives_it()
    {
        ObservedReplica primary = Given.Primary() with { SinceCheckpoint = TimeSpan.FromSeconds(1) };
        ObservedReplica without = Given.Secondary() with { KeepsCheckpoint = true, HoldsCheckpoint = false };
        ReplicatedVolumeSpec toCheckpoint = Given.Spec() with { Mode = VolumeMode.Colo };

        VolumePlan missing = Given.Plan(Given.Record(), primary, without, toCheckpoint);
        missing.Phase.ShouldBe(VolumePhase.Degraded);
        missing.Message.ShouldContain("node-b is in sync and waits for a checkpoint");
        missing.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.Checkpoint>();
        Given.Plan(Given.Record(), primary, without with { HoldsCheckpoint = true }, toCheckpoint).Phase.ShouldBe(VolumePhase.Protected);

        VolumePlan toLatestWrite = Given.Plan(Given.Record(), primary, without);
        toLatestWrite.Phase.ShouldBe(VolumePhase.Protected);
        toLatestWrite.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.Checkpoint>();
    }

    [Theory]
    [InlineData(BufferFullPolicy.Checkpoint, 1)]
    [InlineData(BufferFullPolicy.Detach, 0)]
    public void A_filling_buffer_triggers_one_if_the_policy_says_so(BufferFullPolicy policy, int expected)
    {
        ReplicatedVolumeSpec spec = Given.Spec() with { Buffer = new BufferSpec { OnFull = policy } };
        ObservedReplica secondary = Given.Secondary() with { BufferedBytes = 750, BufferLimitBytes = 1000 };
        ObservedReplica primary = Given.Primary() with { SinceCheckpoint = TimeSpan.FromSeconds(1) };

        Given.Plan(Given.Record(), primary, secondary, spec).Actions.Count.ShouldBe(expected);
    }

    [Fact]
    public void There_is_none_while_the_copies_are_not_in_sync()
    {
        Given.Plan(Given.Record(SecondaryState.Syncing), Given.Primary() with { SinceCheckpoint = TimeSpan.FromDays(1) }, Given.Secondary())
            .Actions.ShouldBeEmpty();
    }

    private static IReadOnlyList<VolumeAction> Actions(
        ObservedReplica primary, ReplicatedVolumeSpec? spec = null, VolumeIntent? intent = null) =>
        Given.Plan(Given.Record(), primary, Given.Secondary(), spec, intent).Actions;
}
