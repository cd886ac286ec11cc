using Colo.Contracts;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Control.Tests.Planning;

public sealed class MoveTests
{
    private static readonly NodeFacts A = PlacementTests.Node("node-a");
    private static readonly NodeFacts B = PlacementTests.Node("node-b") with { Excluded = true };
    private static readonly NodeFacts C = PlacementTests.Node("node-c");
    private static readonly VolumeRecord Moving = Given.Record().WithAdded("node-c") with { NextSecondary = "node-c" };
    private static readonly VolumeRecord Copied = Moving.WithState("node-c", SecondaryState.InSync);
    private static readonly VolumeRecord Moved = Given.Record() with { Secondary = "node-c" };
    private static readonly ObservedReplica Next = Given.Third();
    private static readonly ObservedReplica Both = Given.PrimaryOf("node-b", "node-c");
    private static readonly VolumeAction Attach = new VolumeAction.AttachSecondary("node-a", 7, "node-c");
    private static readonly VolumeAction DetachFormer = new VolumeAction.DetachSecondary("node-a", 7, "node-b");

    [Fact]
    public void A_move_begins_with_a_reservation_and_keeps_the_volume_protected()
    {
        VolumePlan plan = Plan(Input(Given.Record(), Given.Primary(), Given.Secondary()));

        Written(plan).ShouldBe(Moving);
        plan.NewCopies.ShouldBe(["node-c"]);
        plan.Phase.ShouldBe(VolumePhase.Protected);
    }

    [Fact]
    public void The_target_is_attached_beside_the_secondary() =>
        Plan(Input(Moving, Given.PrimaryOf("node-b"), Given.Secondary(), Given.Empty("node-c"))).Actions
            .ShouldBe([new VolumeAction.PrepareSecondary("node-c", 7, "node-a"), new VolumeAction.StartSecondary("node-c", 7), Attach]);

    [Fact]
    public void The_former_copy_stays_until_the_record_calls_the_target_InSync() =>
        Plan(Input(Moving, Both, Given.Secondary(), Next)).Actions.ShouldBeEmpty();

    [Theory]
    [InlineData("node-b")]
    [InlineData("node-c")]
    public void The_former_copy_leaves_the_record_before_it_is_detached(string first)
    {
        VolumePlan plan = Plan(Input(Copied.Preferring(first), Both, Given.Secondary(), Next));

        Written(plan).ShouldBe(Moved);
        plan.Actions[1].ShouldBe(DetachFormer);
    }

    [Fact]
    public void The_former_copy_stays_if_the_target_could_not_take_over()
    {
        VolumePlan plan = Plan(Input(Copied, Both, Given.Secondary(), Next with { State = ReplicaState.Faulted, Error = "read-only" }));

        plan.Actions.ShouldBeEmpty();
        plan.Message.ShouldContain("read-only");
    }

    [Fact]
    public void The_former_copy_stays_until_the_target_has_the_checkpoint_that_a_failover_needs()
    {
        ReplicatedVolumeSpec spec = Given.Spec() with { Failover = new() { RecoveryPoint = RecoveryPoint.LastCheckpoint } };

        Plan(Input(Copied, Both, Given.Secondary(), Next with { HoldsCheckpoint = false }) with { Spec = spec })
            .Message.ShouldContain("node-c has no checkpoint");
    }

    [Fact]
    public void The_former_copy_is_not_deleted_while_the_primary_forwards_to_it() =>
        Plan(Input(Moved, Both, Given.Secondary(), Next)).Actions.ShouldBe([DetachFormer]);

    [Fact]
    public void A_move_waits_for_the_upgrade_of_the_primary()
    {
        foreach (VolumeRecord record in new[] { Given.Record(), Moving })
        {
            VolumePlan plan =
                Plan(Input(record, Given.Primary() with { IsAgentOutdated = true }, Given.Secondary(), Given.Empty("node-c")));

            plan.Actions.ShouldBeEmpty();
            plan.Message.ShouldContain("until the agent on node-a is upgraded");
        }
    }

    [Fact]
    public void A_failover_promotes_the_secondary_and_not_the_incomplete_target() =>
        Written(Plan(Input(Moving, Given.Silent("node-a", 60), Given.Secondary() with { Connected = false }, Next)))
            .ShouldNotBeNull().Primary.ShouldBe("node-b");

    [Fact]
    public void After_a_failover_the_target_protects_the_volume_instead_of_being_dropped()
    {
        VolumeRecord record = Copied.WithoutCandidates();
        VolumeInput input = Input(record, Given.Primary(stage: ReplicaState.Degraded), Given.Silent("node-b", 5), Next);

        Plan(input with { Candidates = [A, B with { Excluded = false }, C] }).Actions[^1].ShouldBe(Attach);
    }

    [Theory]
    [InlineData(29, false)]
    [InlineData(30, true)]
    public void A_move_waits_briefly_for_a_secondary_that_restarts(int seconds, bool isGivenUp)
    {
        VolumeInput input = Input(
            Moving.WithoutCandidates(), Given.Primary(stage: ReplicaState.Degraded), Given.Silent("node-b", seconds),
            Given.Empty("node-c"));

        Written(Plan(input)).ShouldBe(isGivenUp ? Moved with { SecondaryState = SecondaryState.Syncing } : null);
    }

    [Theory]
    [InlineData(SecondaryState.Stale, ReplicaState.Degraded)]
    [InlineData(SecondaryState.Syncing, ReplicaState.Syncing)]
    public void A_secondary_that_catches_up_is_not_given_up_for_a_move(SecondaryState state, ReplicaState primary)
    {
        VolumePlan plan = Plan(Input(Given.Record(state), Given.Primary(stage: primary), Given.Secondary()));

        plan.State.ShouldNotBe(VolumeState.Replacing);
        Written(plan).ShouldBeNull();
        plan.Message.ShouldContain("when node-b is in sync");
    }

    [Fact]
    public void A_lost_secondary_is_replaced_without_a_move() =>
        Written(Plan(Input(Given.Record(SecondaryState.Stale), Given.Primary(stage: ReplicaState.Degraded), Given.Silent("node-b", 30))))
            .ShouldNotBeNull().Secondary.ShouldBe("node-c");

    [Theory]
    [InlineData(29, false)]
    [InlineData(30, true)]
    public void A_move_waits_briefly_for_a_target_that_restarts(int seconds, bool isCancelled) =>
        Plan(Input(Moving, Given.Primary(), Given.Secondary(), Given.Silent("node-c", seconds)))
            .Actions.Select(action => ((VolumeAction.ReplaceRecord)action).Next).ShouldBe(isCancelled ? [Given.Record()] : []);

    [Fact]
    public void A_move_leaves_a_target_that_only_renews_its_Lease() => Written(Plan(
        Input(Moving, Given.Primary(), Given.Secondary(), Given.Silent("node-c", 1) with { UnreachableFor = Replacement.GoneGrace })))
        .ShouldBe(Given.Record());

    [Fact]
    public void A_long_resync_does_not_make_the_secondary_count_as_lost() => Plan(
        Input(Given.Record(SecondaryState.Syncing), Given.Primary(stage: ReplicaState.Syncing), Given.Secondary()) with
        {
            Stalls = new() { SecondaryUnfilled = Replacement.GoneGrace },
        }).State.ShouldNotBe(VolumeState.Replacing);

    [Fact]
    public void A_running_copy_outlasts_a_short_silence_of_its_agent() =>
        Plan(Input(Moving, Both, Given.Secondary(), Given.Silent("node-c", 5))).Actions.ShouldBeEmpty();

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_disk_of_a_VM_leaves_its_node_only_with_the_other_disks(bool isOtherComplete)
    {
        GroupDisk disk = new("NAME", Given.Spec(), "node-a", "node-b") { IsInSync = true, NextSecondary = "node-c" };
        DiskGroup group = new("vm", [disk, disk with { Name = "large", IsNextComplete = isOtherComplete }]);

        Plan(Input(Copied, Both, Given.Secondary(), Next) with { Group = group })
            .Actions.Contains(DetachFormer).ShouldBe(isOtherComplete);
    }

    [Fact]
    public void A_disk_does_not_wait_for_one_that_has_reached_its_target()
    {
        DiskGroup group = new("vm", [new("NAME", Given.Spec()), new("other", Given.Spec(), "node-c", "node-b") { IsInSync = true }]);

        Written(Plan(Input(Copied, Both, Given.Secondary(), Next) with { Group = group })).ShouldBe(Moved);
    }

    [Fact]
    public void A_gathering_continues_when_its_new_copy_has_taken_the_last_room() => Plan(
        Input(Moving, Both, Given.Secondary(), Next) with
        {
            Candidates = [A, B with { Excluded = false }, C with { FreeVolumes = 0 }],
            Group = new("vm", [new("large", Given.Spec(), "node-a", "node-c") { IsInSync = true }, new("NAME", Given.Spec())]),
        }).Actions.ShouldBeEmpty();

    [Fact]
    public void A_single_copy_leaves_a_target_that_it_cannot_reach()
    {
        ObservedReplica primary = Given.Primary(stage: ReplicaState.Degraded);
        VolumeInput input = Input(Given.Record(SecondaryState.Syncing), primary, Given.Empty("node-b")) with
        {
            Spec = new() { Size = Given.Spec().Size, Replicas = 1 },
            Candidates = [A with { Schedulable = false }, B with { Excluded = false }, C with { Primaries = 9 }],
            Stalls = new() { SecondaryUnfilled = TimeSpan.FromHours(1) },
        };

        Written(Plan(input)).ShouldNotBeNull().Secondary.ShouldBe("node-c");
    }

    [Fact]
    public void A_copy_does_not_move_to_a_node_that_has_no_room_for_its_snapshots() =>
        Written(Plan(Input(Given.Record(), Given.Primary() with { SnapshotBytes = 1L << 40 }, Given.Secondary()))).ShouldBeNull();

    [Theory]
    [InlineData(13, 5, true)]
    [InlineData(3, 3600, false)]
    public void A_move_that_keeps_failing_tries_another_node_if_one_fits(int attempts, int secondsEach, bool isGivenUp)
    {
        FakeTimeProvider time = new();
        ResyncAttempts failures = new(time);
        VolumeInput input = Input(Moving, Given.Primary(), Given.Secondary(), Given.Empty("node-c"));
        for (int attempt = 0; attempt < attempts; attempt++)
        {
            Plan(input).Actions.ToList().ForEach(failures.Note);
            time.Advance(TimeSpan.FromSeconds(secondsEach));
        }

        input = input with { FailedAttempts = failures.Update(Moving, input.Nodes) };
        Plan(input).Actions.ShouldContain(Attach);

        input = input with { Candidates = [A, B, C, PlacementTests.Node("node-d") with { IsAvoided = true }] };
        Written(Plan(input)).ShouldBe(isGivenUp ? Given.Record() : null);
        Plan(input with { Record = Given.Record() }).NewCopies.ShouldBe([isGivenUp ? "node-d" : "node-c"]);
    }

    private static VolumeRecord? Written(VolumePlan plan) => plan.Actions.OfType<VolumeAction.ReplaceRecord>().SingleOrDefault()?.Next;

    private static VolumePlan Plan(VolumeInput input) => Given.CheckedPlan(input);

    private static VolumeInput Input(VolumeRecord record, params ObservedReplica[] views) =>
        new(Given.Uid, Given.Spec(), record, views, VolumeIntent.None) { Candidates = [A, B, C] };
}
