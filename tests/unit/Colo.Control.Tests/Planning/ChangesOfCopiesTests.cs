using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

/// <summary>Secondaries that are moved, rebuilt or left behind.</summary>
public sealed class ChangesOfCopiesTests
{
    private static readonly NodeFacts A = PlacementTests.Node("node-a");
    private static readonly NodeFacts B = PlacementTests.Node("node-b");
    private static readonly NodeFacts C = PlacementTests.Node("node-c");
    private static readonly ObservedReplica Gone = Given.Silent("node-b", 60);

    [Fact]
    public void A_node_that_stays_away_loses_its_copy_to_another_after_the_time_of_the_spec()
    {
        VolumeRecord stale = Given.Record(SecondaryState.Stale);
        ObservedReplica alone = Given.Primary(stage: ReplicaState.Degraded);

        Plan([A, B, C], stale, alone, Given.Silent("node-b", 599)).Actions.ShouldBeEmpty();
        Plan([A, B, C], stale, alone, Given.Silent("node-b", 600)).Actions.OfType<VolumeAction.ReplaceRecord>().Single().Next.Secondary
            .ShouldBe("node-c");
        Plan([A, B], stale, alone, Given.Silent("node-b", 600)).Message.ShouldContain("no other node fits");
    }

    [Theory]
    [InlineData(0, false, false)]
    [InlineData(599, false, false)]
    [InlineData(600, false, true)]
    [InlineData(0, true, true)]
    public void A_failed_copy_stays_on_the_node_of_a_guest_unless_that_node_is_excluded(int sinceGuest, bool isExcluded, bool moves)
    {
        ObservedReplica failed =
            Given.Empty("node-b") with { PoolFailingFor = TimeSpan.FromHours(1), SinceGuest = TimeSpan.FromSeconds(sinceGuest) };
        NodeFacts[] nodes = [A, B with { Excluded = isExcluded }, C];

        VolumePlan plan = Plan(nodes, Given.Record(SecondaryState.Stale), Given.Primary(stage: ReplicaState.Degraded), failed);

        plan.Actions.OfType<VolumeAction.ReplaceRecord>().Any().ShouldBe(moves);
        plan.Message.Contains("a guest on node-b would lose its disk", StringComparison.Ordinal).ShouldBe(!moves);
    }

    [Fact]
    public void The_status_says_why_a_copy_cannot_move_while_it_is_being_prepared_again() =>
        Plan([A, B with { Excluded = true }], Given.Record(SecondaryState.Stale), Given.Primary(stage: ReplicaState.Degraded),
            Given.Empty("node-b")).Message.ShouldContain("The secondary cannot be replaced");

    [Theory]
    [InlineData(true, false, VolumeState.SecondaryLost)]
    [InlineData(false, true, VolumeState.SecondaryLost)]
    [InlineData(false, false, VolumeState.Replacing)]
    public void A_secondary_that_reboots_is_moved_only_if_neither_node_is_schedulable(bool primary, bool secondary, VolumeState expected) =>
        Plan(
            [A with { Schedulable = primary }, B with { Schedulable = secondary }, C], Given.Record(SecondaryState.Stale),
            Given.Primary(stage: ReplicaState.Degraded), Given.Silent("node-b", 120)).State.ShouldBe(expected);

    [Fact]
    public void A_primary_whose_pool_is_full_hands_over_even_to_a_cordoned_node() =>
        Plan([A, B with { Schedulable = false }], Given.Record(), Given.Primary() with { CannotRepair = true }, Given.Secondary())
            .State.ShouldBe(VolumeState.SwitchingOver);

    [Theory]
    [InlineData(119, VolumeState.SecondaryLost)]
    [InlineData(120, VolumeState.Replacing)]
    public void The_spec_can_shorten_the_wait_for_a_node(int silentSeconds, VolumeState expected)
    {
        ReplicatedVolumeSpec spec = Given.Spec() with { Failover = new() { ReplaceAfter = Duration.FromSeconds(120) } };
        VolumeInput input = Given.Input(
            Given.Record(SecondaryState.Stale), Given.Primary(stage: ReplicaState.Degraded), Given.Silent("node-b", silentSeconds), spec);

        VolumePlanner.Plan(input with { Candidates = [A, B, C] }).State.ShouldBe(expected);
        VolumePlanner.Plan(input with { Candidates = [A, B, C], IsSiteShutDown = true }).State.ShouldBe(VolumeState.SecondaryLost);
    }

    [Theory]
    [InlineData(false, VolumeState.SecondaryLost)]
    [InlineData(true, VolumeState.Replacing)]
    public void A_full_node_takes_the_secondary_if_it_holds_a_leftover_of_the_volume(bool hasLeftover, VolumeState expected)
    {
        NodeFacts full = C with { FreeVolumes = 0, Pools = C.Pools.ToDictionary(p => p.Key, p => p.Value with { FreeBytes = 0 }) };
        VolumeInput input =
            Given.Input(Given.Record(SecondaryState.Stale), Given.Primary(stage: ReplicaState.Degraded), Given.Silent("node-b", 600));
        ObservedReplica leftover = new("node-c", TimeSpan.Zero) { SizeBytes = hasLeftover ? input.Spec.Size.Bytes : 0 };

        VolumePlanner.Plan(input with { Candidates = [A, B, full], Nodes = [.. input.Nodes, leftover] }).State.ShouldBe(expected);
    }

    [Fact]
    public void A_secondary_that_is_a_clone_of_the_primary_is_set_aside()
    {
        ObservedReplica alone = Given.Primary(stage: ReplicaState.Degraded);
        ObservedReplica clone = alone with { Node = "node-b", State = ReplicaState.Fenced };

        Plan([A, B], Given.Record(SecondaryState.Syncing), alone, clone)
            .Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.DeleteReplica>().Node.ShouldBe("node-b");
    }

    [Fact]
    public void A_leftover_is_not_judged_while_it_opens()
    {
        VolumeRecord record = Given.Record(SecondaryState.InSync);
        ObservedReplica opening = new("node-c", TimeSpan.Zero) { State = ReplicaState.Faulted, IsOpening = true };

        Replacement.Leftovers(Given.Input(record, Given.Primary(), opening), record).ShouldBeEmpty();
    }

    [Fact]
    public void A_node_that_only_claims_a_copy_does_not_hold_up_a_deletion()
    {
        ObservedReplica stranger = new("node-x", TimeSpan.Zero) { State = ReplicaState.Prepared, RecordRevision = 99 };
        VolumeInput input = Given.Input(Given.Record(SecondaryState.InSync), Given.Primary(), stranger);

        VolumePlanner.Plan(input with { Holders = ["node-a"], Intent = new() { Delete = true } })
            .Actions.OfType<VolumeAction.DeleteReplica>().ShouldAllBe(delete => delete.Node != "node-x");
    }

    [Fact]
    public void A_copy_whose_node_is_gone_gets_another_node()
    {
        VolumePlan plan = Plan([A, C], Given.Record(SecondaryState.Stale), Given.Primary(stage: ReplicaState.Degraded), Gone);

        plan.State.ShouldBe(VolumeState.Replacing);
        plan.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.ReplaceRecord>()
            .Next.ShouldBe(Given.Record(SecondaryState.Syncing) with { Secondary = "node-c", Initialized = true });
    }

    [Fact]
    public void A_node_that_is_only_silent_or_only_just_gone_keeps_its_copy()
    {
        Plan([A, B, C], Given.Record(SecondaryState.Stale), Given.Primary(stage: ReplicaState.Degraded), Gone)
            .State.ShouldBe(VolumeState.SecondaryLost);
        Plan([A, C], Given.Record(SecondaryState.Stale), Given.Primary(stage: ReplicaState.Degraded), Given.Silent("node-b", 10))
            .State.ShouldBe(VolumeState.SecondaryLost);
    }

    [Fact]
    public void A_lost_node_that_is_attached_is_detached_before_the_record_changes()
    {
        VolumePlan plan = Plan([A, C], Given.Record(SecondaryState.Syncing), Given.Primary(stage: ReplicaState.Syncing), Gone);

        plan.Actions.ShouldHaveSingleItem().ShouldBe(new VolumeAction.DetachSecondary("node-a", 7));
    }

    [Theory]
    [InlineData(ReplicaState.FailingOver)]
    [InlineData(ReplicaState.FailoverFailed)]
    [InlineData(ReplicaState.WaitingArbiter)]
    public void The_only_copy_that_is_known_to_be_good_is_never_given_up(ReplicaState primary)
    {
        Plan([A, B with { Excluded = true }, C], Given.Record(), Given.Primary(stage: primary), Given.Secondary())
            .State.ShouldNotBe(VolumeState.Replacing);
        Plan([A, C], Given.Record(), Given.Silent("node-a", 60), Gone).Actions.ShouldBeEmpty();
    }

    [Fact]
    public void Where_there_is_no_other_node_the_volume_stays_and_says_so()
    {
        VolumePlan plan = Plan(
            [A, C with { Schedulable = false }], Given.Record(SecondaryState.Stale), Given.Primary(stage: ReplicaState.Degraded), Gone);

        plan.State.ShouldBe(VolumeState.SecondaryLost);
        plan.Message.ShouldContain("node-c: cordoned");
        plan.Unapplied.ShouldNotBeNull().Reason.ShouldBe(UnappliedSpec.NoPlacement);
    }

    [Fact]
    public void What_another_node_still_holds_is_deleted_when_the_volume_is_protected_and_not_before()
    {
        ObservedReplica left =
            new ObservedReplica("node-c", TimeSpan.Zero) { Role = Role.Secondary, State = ReplicaState.Fenced, Term = 5 };

        Plan([A, B, C], Given.Record(), Given.Primary(), Given.Secondary(), left).Actions.ShouldHaveSingleItem()
            .ShouldBe(new VolumeAction.DeleteReplica("node-c", 7, Given.Record()));
        Plan([A, B, C], Given.Record(SecondaryState.Syncing), Given.Primary(stage: ReplicaState.Syncing), Given.Secondary(), left).Actions
            .ShouldBeEmpty();
    }

    [Fact]
    public void A_copy_that_is_filled_again_is_detached_first_and_never_deleted()
    {
        VolumeIntent asked = VolumeIntent.None with { Resync = "node-b" };

        Given.Plan(Given.Record(), Given.Primary(), Given.Secondary(), intent: asked).Actions.ShouldHaveSingleItem()
            .ShouldBe(new VolumeAction.DetachSecondary("node-a", 7));
        Given.Plan(Given.Record(SecondaryState.Stale), Given.Primary(stage: ReplicaState.Degraded), Given.Secondary(), intent: asked)
            .Actions
            .ShouldBe([
            new VolumeAction.PrepareSecondary("node-b", 7, "node-a"),
            new VolumeAction.StartSecondary("node-b", 7),
            new VolumeAction.AttachSecondary("node-a", 7, "node-b", IsFull: true),
        ]);
    }

    [Theory]
    [InlineData(ReplicaState.Faulted, "1", RebuildStep.SetAside)]
    [InlineData(ReplicaState.Prepared, "other", RebuildStep.SetAside)]
    [InlineData(ReplicaState.Prepared, "1", RebuildStep.Fill)]
    public void A_copy_that_is_damaged_or_unrelated_is_set_aside_before_a_new_one_is_filled(
        ReplicaState stage, string content, RebuildStep step)
    {
        ObservedReplica primary = Given.Primary(stage: ReplicaState.Degraded) with { Content = "2", FormerContents = ["1"] };
        ObservedReplica secondary = Given.Secondary(stage: stage) with { Content = content, Error = "disk.raw is another file" };

        VolumePlan plan = Given.Plan(
            Given.Record(SecondaryState.Stale), primary, secondary, intent: VolumeIntent.None with { Resync = "node-b" });

        plan.Rebuild!.Step.ShouldBe(step);
        VolumeAction.DeleteReplica setAside = new("node-b", 7, Given.Record(SecondaryState.Stale));
        plan.Actions.Contains(setAside with { MayHaveOwnWrites = content == "other" }).ShouldBe(step == RebuildStep.SetAside);
    }

    [Theory]
    [InlineData("node-a", "node-a is the primary")]
    [InlineData("node-c", "node-c is not the secondary")]
    public void Only_the_secondarys_copy_is_filled_again(string node, string reason)
    {
        VolumePlan plan = Given.Plan(Given.Record(), Given.Primary(), Given.Secondary(), intent: VolumeIntent.None with { Resync = node });

        plan.Rebuild.ShouldNotBeNull().Step.ShouldBe(RebuildStep.Refused);
        plan.Rebuild.Reason.ShouldContain(reason);
        plan.State.ShouldBe(VolumeState.Protected);
    }

    [Fact]
    public void A_primary_that_replicates_to_a_node_that_is_no_secondary_any_more_detaches_it() =>
        Given.Plan(Given.Record(SecondaryState.Syncing), Given.Primary() with { PeerNode = "node-x" }, Given.Secondary()).Actions
            .ShouldHaveSingleItem()
            .ShouldBe(new VolumeAction.DetachSecondary("node-a", 7));

    private static VolumePlan Plan(NodeFacts[] candidates, VolumeRecord record, params ObservedReplica[] views) =>
        VolumePlanner.Plan(new VolumeInput(Given.Uid, Given.Spec(), record, views, VolumeIntent.None) { Candidates = candidates });
}
