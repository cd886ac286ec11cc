using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

/// <summary>The spec asks for 1 GiB, and the disks have half of that.</summary>
public sealed class GrowthPlanTests
{
    private const long Wanted = 1 << 30;

    private static readonly ObservedReplica Primary = Given.Primary() with { SizeBytes = Wanted / 2, MaxSizeBytes = Wanted };
    private static readonly ObservedReplica Secondary = Given.Secondary() with { SizeBytes = Wanted / 2, MaxSizeBytes = Wanted };
    private static readonly VolumeRecord Recorded = Given.Record() with { MinSizeBytes = Wanted };

    [Fact]
    public void The_record_changes_first_then_the_primary_then_the_secondary()
    {
        VolumeAction secondary = new VolumeAction.Grow("node-b", 7, Role.Secondary);
        ObservedReplica grown = Primary with { SizeBytes = Wanted };

        NextRecord(Given.Plan(Given.Record(), Primary, Secondary)).ShouldBe(Recorded);
        Given.Plan(Recorded, Primary, Secondary).Actions.ShouldBe([new VolumeAction.Grow("node-a", 7, Role.Primary), secondary]);
        Given.Plan(Recorded, grown, Secondary).Actions.ShouldBe([secondary]);
        Given.Plan(Recorded, grown, Secondary with { SizeBytes = Wanted }).Unapplied.ShouldBeNull();
    }

    [Theory]
    [InlineData(Wanted - 4096, UnappliedSpec.CannotGrow, "the pool on node-b has room for 1023Mi")]
    [InlineData(null, UnappliedSpec.Growing, "the disk grows to 1Gi when")]
    public void Nothing_grows_unless_both_copies_can(long? maxSizeBytes, string reason, string message)
    {
        VolumePlan plan = Given.Plan(Given.Record(), Primary, Secondary with { MaxSizeBytes = maxSizeBytes });

        (plan.State, plan.Actions.Count, plan.Unapplied!.Reason).ShouldBe((VolumeState.Protected, 0, reason));
        plan.Unapplied.Message.ShouldContain(message);
    }

    [Fact]
    public void An_unreachable_secondary_delays_a_growth_only_while_it_is_in_sync()
    {
        ObservedReplica away = Given.Silent("node-b", 1);

        Given.Plan(Given.Record(), Primary, away).Actions.ShouldBeEmpty();
        NextRecord(Given.Plan(Given.Record(SecondaryState.Stale), Primary with { State = ReplicaState.Degraded }, away))
            .MinSizeBytes.ShouldBe(Wanted);
    }

    [Fact]
    public void A_growth_waits_while_the_primary_recovers_writes_from_its_secondary() =>
        Given.Plan(Given.Record(), Primary with { ResyncRatio = 0.5 }, Secondary).Actions
            .OfType<VolumeAction.ReplaceRecord>().ShouldBeEmpty();

    [Fact]
    public void The_secondary_grows_for_a_faulted_primary_that_waits_for_it()
    {
        ObservedReplica waiting = Primary with { SizeBytes = Wanted, State = ReplicaState.Faulted, Suspended = true };

        Given.Plan(Recorded, waiting, Secondary, Given.Spec(FailoverMode.Manual)).Actions
            .ShouldBe([new VolumeAction.Grow("node-b", 7, Role.Secondary)]);
    }

    [Fact]
    public void A_failover_a_switchover_and_a_commit_go_before_a_growth()
    {
        Given.Plan(Recorded, Given.Silent("node-a", 60), Secondary).State.ShouldBe(VolumeState.TakingOver);
        Given.Plan(Recorded, Primary, Secondary, intent: new() { SwitchOverTo = "node-b" }).State.ShouldBe(VolumeState.SwitchingOver);
        Given.Plan(Recorded, Primary with { State = ReplicaState.FailingOver }, Secondary).State.ShouldBe(VolumeState.Committing);
    }

    [Fact]
    public void A_replacement_and_a_rebuild_wait_for_the_growth_of_the_primary_only()
    {
        ObservedReplica lost = Secondary with { UnreachableFor = Replacement.GoneGrace };
        VolumeInput replace = Given.Input(Recorded with { SecondaryState = SecondaryState.Stale }, Primary, lost) with
        {
            Candidates = [Node("node-a", Wanted), Node("node-b", Wanted) with { Excluded = true }, Node("node-c", Wanted * 4)],
        };
        VolumeInput rebuild = Given.Input(Recorded, Primary, Secondary, intent: new() { Resync = "node-b" });
        ObservedReplica[] grown = [Primary with { SizeBytes = Wanted }, lost];

        new[] { replace, rebuild, replace with { Nodes = grown }, rebuild with { Nodes = grown } }.Select(i => VolumePlanner.Plan(i).State)
            .ShouldBe([VolumeState.Growing, VolumeState.Growing, VolumeState.Replacing, VolumeState.Rebuilding]);
    }

    [Fact]
    public void A_volume_does_not_grow_into_space_that_others_have_reserved()
    {
        PlanWith(Wanted / 2).GrowsToBytes.ShouldBe(Wanted);
        PlanWith(Wanted / 4).Unapplied!.Message.ShouldContain("the pool on node-b has room for 768Mi");

        static VolumePlan PlanWith(long freeBytes) => VolumePlanner.Plan(
            Given.Input(Given.Record(), Primary, Secondary) with { Candidates = [Node("node-a", Wanted), Node("node-b", freeBytes)] });
    }

    [Fact]
    public void A_growth_that_the_record_has_lost_is_recorded_again() =>
        NextRecord(Given.Plan(Given.Record(), Primary with { SizeBytes = Wanted }, Secondary)).ShouldBe(Recorded);

    [Fact]
    public void A_size_below_that_of_the_disk_is_reported_and_the_volume_continues()
    {
        VolumePlan plan = Given.Plan(Given.Record(), Primary, Secondary, Given.Spec() with { Size = new(Wanted / 4) });

        plan.State.ShouldBe(VolumeState.Protected);
        plan.Unapplied.ShouldBe(new(UnappliedSpec.CannotShrink, "a disk cannot shrink: set spec.size to 512Mi or more"));
    }

    [Fact]
    public void A_report_does_not_enlarge_the_other_copy_beyond_its_pool() =>
        Given.Plan(Given.Record(), Primary with { MaxSizeBytes = Wanted / 2 }, Secondary with { SizeBytes = Wanted }).Actions
            .ShouldBeEmpty();

    private static NodeFacts Node(string name, long freeBytes) =>
        new(name) { AgentAnswers = true, Pools = new Dictionary<string, PoolFacts> { [Given.Spec().StoragePool] = new(freeBytes) } };

    private static VolumeRecord NextRecord(VolumePlan plan) =>
        plan.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.ReplaceRecord>().Next;
}
