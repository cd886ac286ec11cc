using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

/// <summary>The record was changed, and the new primary has not acknowledged a write yet: either copy may serve.</summary>
public sealed class TakeoverTests
{
    private static readonly VolumeRecord Switched = new(Given.Uid, 8, "node-b", "node-a", SecondaryState.InSync);
    private static readonly ObservedReplica Dead = Given.Silent("node-b", 60);

    [Fact, Trait("Run", "rare")]
    public void The_record_is_changed_only_after_the_candidate_said_that_it_can_serve()
    {
        VolumePlan plan = Given.Plan(Given.Record(), Given.Silent("node-a", 60), Given.Secondary() with { Connected = false });

        plan.Actions.Select(a => a.GetType().Name).ShouldBe(["CheckCandidate", "ReplaceRecord", "Promote"]);
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(RecoveryPoint.LatestWrite, false, 1)]
    [InlineData(RecoveryPoint.LatestWrite, true, 0)]
    [InlineData(RecoveryPoint.LastCheckpoint, false, 0)]
    public void Only_a_takeover_that_may_discard_writes_revokes_the_consumers(RecoveryPoint point, bool isForced, int kept)
    {
        VolumeRecord used = Given.Record() with { Consumers = [new("node-c", 1, ConsumerAccess.Exclusive)] };

        Takeover.Steps(used, Given.Secondary(), point, "test", isForced: isForced)
            .OfType<VolumeAction.ReplaceRecord>().ShouldHaveSingleItem().Next.Consumers.Count.ShouldBe(kept);
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(Role.None, ReplicaState.Absent)]
    [InlineData(Role.Primary, ReplicaState.Fenced)]
    [InlineData(Role.Primary, ReplicaState.Running)]
    public void The_former_primary_serves_again_if_its_successor_dies_before_it_acknowledged_a_write(Role role, ReplicaState stage)
    {
        ObservedReplica former = new("node-a", TimeSpan.Zero) { Role = role, State = stage, Term = role == Role.None ? 0 : 7 };

        VolumePlan plan = Given.Plan(Switched, former, Dead);

        plan.Actions.ShouldBe([
            new VolumeAction.CheckCandidate("node-a", 9, RecoveryPoint.LatestWrite),
            new VolumeAction.ReplaceRecord(
                Switched, new VolumeRecord(Given.Uid, 9, "node-a", "node-b", SecondaryState.Stale), plan.Message),
            new VolumeAction.PreparePrimary("node-a", 9, MustExist: true)]);
    }

    [Fact, Trait("Run", "rare")]
    public void The_former_primary_serves_again_if_the_pool_of_its_successor_fails_before_the_promotion()
    {
        ObservedReplica former = new("node-a", TimeSpan.Zero) { Role = Role.Primary, State = ReplicaState.Fenced, Term = 7 };
        ObservedReplica unpromoted = Given.Secondary() with { Connected = false, PoolFault = "fsync failed" };

        Given.Plan(Switched, former, unpromoted with { PoolFailingFor = TimeSpan.FromSeconds(60) })
            .Actions.OfType<VolumeAction.ReplaceRecord>()
            .ShouldHaveSingleItem().Next.Primary.ShouldBe("node-a");
        Given.Plan(Switched, former, unpromoted).Actions.ShouldBe([new VolumeAction.Promote("node-b", 8, RecoveryPoint.LatestWrite)]);
    }

    [Fact, Trait("Run", "rare")]
    public void The_former_primary_serves_again_if_its_successor_refuses_to_serve()
    {
        ObservedReplica former = new("node-a", TimeSpan.Zero) { Role = Role.Primary, State = ReplicaState.Fenced, Term = 7 };
        ObservedReplica refuses =
            Given.Secondary() with { Connected = false, State = ReplicaState.Faulted, Error = "the secondary disk is being filled" };

        Given.Plan(Switched, former, refuses).Actions.OfType<VolumeAction.ReplaceRecord>().ShouldHaveSingleItem().Next.Primary
            .ShouldBe("node-a");
    }

    [Fact, Trait("Run", "rare")]
    public void The_former_primary_serves_again_whatever_recovery_point_a_failover_would_have()
    {
        ReplicatedVolumeSpec toCheckpoint =
            Given.Spec() with { Failover = Given.Spec().Failover with { RecoveryPoint = RecoveryPoint.LastCheckpoint } };

        Given.Plan(Switched, Given.Empty("node-a"), Dead, toCheckpoint).State.ShouldBe(VolumeState.TakingOver);
    }

    [Fact, Trait("Run", "rare")]
    public void The_former_primary_stays_out_after_its_successor_acknowledged_a_degraded_write()
    {
        VolumePlan plan = Given.Plan(Switched with { SecondaryState = SecondaryState.Stale }, Given.Empty("node-a"), Dead);

        plan.State.ShouldBe(VolumeState.PrimaryLost);
        plan.Actions.ShouldBe([new VolumeAction.FindReplica("node-a")]);
    }

    [Fact, Trait("Run", "rare")]
    public void After_a_failover_to_a_checkpoint_the_former_primary_is_not_an_alternative()
    {
        ReplicatedVolumeSpec toCheckpoint =
            Given.Spec() with { Failover = Given.Spec().Failover with { RecoveryPoint = RecoveryPoint.LastCheckpoint } };

        VolumePlan plan = Given.Plan(
            Given.Record(), Given.Silent("node-a", 60), Given.Secondary() with { Connected = false }, toCheckpoint);

        plan.Actions.OfType<VolumeAction.ReplaceRecord>().Single().Next.SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    [Fact, Trait("Run", "rare")]
    public void A_forced_failover_during_a_resync_takes_what_the_copy_held_before_and_keeps_the_former_primary_as_an_alternative()
    {
        VolumeIntent forced = new() { Failover = new FailoverRequest(7, null, Given.Uid, true) };
        ObservedReplica syncing = Given.Secondary(stage: ReplicaState.Syncing) with { Connected = false, HoldsOlder = true };

        VolumePlan plan = Given.Plan(Given.Record(SecondaryState.Syncing), Given.Silent("node-a", 60), syncing, intent: forced);

        plan.Actions.OfType<VolumeAction.ReplaceRecord>().Single().Next.SecondaryState.ShouldBe(SecondaryState.InSync);
        plan.Actions[^1].ShouldBe(new VolumeAction.Promote("node-b", 8, RecoveryPoint.LastCheckpoint));
    }

    [Fact, Trait("Run", "rare")]
    public void A_new_empty_replica_never_passes_for_a_copy_that_is_in_sync()
    {
        ObservedReplica serving = new("node-b", TimeSpan.Zero) { Role = Role.Primary, State = ReplicaState.Running, Term = 8 };

        Given.Plan(Switched, Given.Empty("node-a"), serving).Actions[0].ShouldBe(
            new VolumeAction.PrepareSecondary("node-a", 8, "node-b", MustExist: true));
    }
}
