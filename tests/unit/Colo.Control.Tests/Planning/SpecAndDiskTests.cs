using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class SpecAndDiskTests
{
    [Fact]
    public void A_report_cannot_enlarge_the_copy_on_another_node()
    {
        VolumeInput input = Given.Input(Given.Record(), Given.Primary() with { SizeBytes = 1L << 40 }, Given.Empty("node-b"));

        input.SpecWithDiskSize.Size.ShouldBe(input.Spec.Size);
        input.DiskSize.ShouldBeNull("the next reconcile trusts the size in the status");
    }

    [Fact]
    public void An_invalid_spec_creates_nothing_and_names_the_rule()
    {
        ReplicatedVolumeSpec spec = Given.Spec() with { Size = new ByteQuantity(4097) };
        VolumeInput input = new(Given.Uid, spec, null, [Given.Empty("node-a"), Given.Empty("node-b")], VolumeIntent.None);

        VolumePlan plan = VolumePlanner.Plan(input);

        plan.State.ShouldBe(VolumeState.SpecInvalid);
        plan.Actions.ShouldBeEmpty();
        VolumeCondition condition = VolumeConditions.Of(plan, input).Single(c => c.Type == ConditionType.SpecApplied);
        (condition.Status, condition.Reason).ShouldBe(("False", "InvalidSpec"));
        condition.Message.ShouldContain("spec.size");
    }

    [Fact]
    public void A_spec_that_became_invalid_does_not_keep_a_volume_from_failing_over()
    {
        ReplicatedVolumeSpec spec = Given.Spec() with { Resync = new ResyncSpec { MaxBytesPerSecond = -1 } };

        Given.Plan(Given.Record(), Given.Silent("node-a", 60), Given.Secondary() with { Connected = false }, spec).State
            .ShouldBe(VolumeState.TakingOver);
        VolumePlan healthy = Given.Plan(
            Given.Record(), Given.Primary() with { SinceCheckpoint = TimeSpan.FromHours(1) }, Given.Secondary(), spec);
        healthy.State.ShouldBe(VolumeState.SpecInvalid);
        healthy.Actions.ShouldBeEmpty();
        healthy.Phase.ShouldBe(VolumePhase.Protected, "the two copies are what they are");
    }

    [Fact]
    public void A_disk_does_not_move_to_another_pool()
    {
        VolumePlan plan = Given.Plan(Given.Record(), Given.Primary() with { Pool = "fast" }, Given.Secondary());
        plan.State.ShouldBe(VolumeState.Protected);
        plan.Unapplied.ShouldBe(
            new UnappliedSpec(UnappliedSpec.NotSupported, "spec.storagePool is 'default', and the copy on node-a stays in pool 'fast'"));
    }

    [Fact]
    public void While_no_agent_answers_the_size_of_the_last_status_counts()
    {
        VolumeInput input = Given.Input(Given.Record(), Given.Empty("node-a"), Given.Empty("node-b")) with
        {
            DiskSizeBefore = new ByteQuantity(512 << 20),
        };

        input.SpecWithDiskSize.Size.ShouldBe(new ByteQuantity(512 << 20));
        VolumePlanner.Plan(input).Unapplied!.Reason.ShouldBe(UnappliedSpec.Growing);
    }

    [Fact]
    public void A_source_is_filled_into_a_new_volume_and_never_into_one_that_started_empty()
    {
        ReplicatedVolumeSpec spec = Given.Spec() with { Source = new SourceSpec { Url = "http://images/debian.raw" } };
        string sentence = "spec.source has no effect, because the volume started empty";

        VolumePlan created = Given.Plan(null, Given.Empty("node-a"), Given.Empty("node-b"), spec);
        created.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.CreateRecord>().Record.AwaitsFill.ShouldBeTrue();

        VolumePlan existing = Given.Plan(
            Given.Record(SecondaryState.Stale), Given.Primary(stage: ReplicaState.Degraded), Given.Secondary(stage: ReplicaState.Prepared),
            spec);
        existing.Actions.ShouldNotBeEmpty();
        existing.Unapplied.ShouldBe(new UnappliedSpec(UnappliedSpec.NotSupported, sentence));
    }

    [Fact]
    public void A_primary_whose_disk_hangs_for_the_full_time_is_replaced_though_its_agent_answers()
    {
        ObservedReplica Hangs(double seconds) =>
            Given.Primary() with { PoolFailingFor = TimeSpan.FromSeconds(seconds), PoolFault = "no answer" };

        VolumePlan early = Given.Plan(Given.Record(), Hangs(1), Given.Secondary());
        early.State.ShouldBe(VolumeState.PrimarySuspect);
        early.Phase.ShouldBe(VolumePhase.Degraded, "a storage that hangs never looks healthy");
        Given.Plan(Given.Record(), Hangs(3), Given.Secondary()).State.ShouldBe(VolumeState.TakingOver);
        Given.Plan(Given.Record(SecondaryState.Stale), Hangs(3), Given.Secondary()).Actions.ShouldBeEmpty();
    }

    [Fact]
    public void A_primary_that_is_still_opening_its_replica_is_replaced_only_if_its_pool_fails()
    {
        ObservedReplica opening = Given.Primary() with { State = ReplicaState.Faulted, IsOpening = true };
        VolumeState StateOf(ObservedReplica primary) => Given.Plan(Given.Record(), primary, Given.Secondary()).State;

        StateOf(opening).ShouldBe(VolumeState.PrimarySuspect);
        StateOf(opening with { PoolFailingFor = TimeSpan.FromSeconds(3) }).ShouldBe(VolumeState.TakingOver);
        StateOf(opening with { IsOpening = false }).ShouldBe(VolumeState.TakingOver);
    }

    [Fact]
    public void A_primary_that_serves_although_its_pool_fails_the_probe_resyncs_its_secondary()
    {
        ObservedReplica failing =
            Given.Primary(stage: ReplicaState.Degraded) with { PoolFailingFor = TimeSpan.FromSeconds(9), PoolFault = "EIO" };
        VolumeRecord alone = Given.Record(SecondaryState.Stale);

        VolumePlan plan = Given.Plan(alone, failing, Given.Secondary(stage: ReplicaState.Prepared));

        plan.Actions.ShouldBe([new VolumeAction.StartSecondary("node-b", 7), new VolumeAction.AttachSecondary("node-a", 7, "node-b")]);
        plan.Phase.ShouldBe(VolumePhase.Faulted);
        Given.Plan(alone, failing, Given.Secondary(term: 6)).Actions.ShouldBeEmpty("a forced failover may need that copy as it is");
    }

    [Fact]
    public void A_faulted_primary_without_a_successor_is_opened_again_once_its_pool_is_well()
    {
        ObservedReplica faulted = Given.Primary(stage: ReplicaState.Faulted) with { Error = "a flush failed" };
        VolumeRecord alone = Given.Record(SecondaryState.Stale);

        Given.Plan(Given.Record(), faulted, Given.Secondary()).State.ShouldBe(VolumeState.TakingOver);
        Given.Plan(alone, faulted, Given.Secondary()).Actions
            .ShouldBe([new VolumeAction.PreparePrimary("node-a", alone.Term, MustExist: true)]);
        Given.Plan(alone, faulted with { PoolFailingFor = TimeSpan.Zero, PoolFault = "EIO" }, Given.Secondary()).Actions.ShouldBeEmpty();
    }

    [Fact]
    public void A_secondary_whose_disk_hangs_is_lost_and_takes_nothing_over()
    {
        ObservedReplica hangs = Given.Secondary() with { PoolFailingFor = TimeSpan.FromSeconds(1), PoolFault = "no answer" };

        Given.Plan(Given.Record(), Given.Primary(), hangs).State.ShouldBe(VolumeState.SecondaryLost);
        Given.Plan(Given.Record(), Given.Silent("node-a", 60), hangs).State.ShouldBe(VolumeState.PrimaryLost);
    }
}
