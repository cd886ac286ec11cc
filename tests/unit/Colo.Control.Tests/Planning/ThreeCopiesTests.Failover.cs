using Colo.Contracts;
using static Colo.Contracts.SecondaryState;

namespace Colo.Control.Tests.Planning;

public sealed partial class ThreeCopiesTests
{
    private static readonly ObservedReplica DeadA = Given.Silent("node-a", 60), DeadB = Given.Silent("node-b", 60);
    private static readonly ObservedReplica LoneB = Given.Secondary() with { Connected = false };
    private static readonly ObservedReplica LoneC = Given.Third() with { Connected = false };
    private static readonly ObservedReplica Degraded = Given.Primary(stage: ReplicaState.Degraded) with { Connected = false };
    private static readonly VolumeIntent Forced = new() { Failover = new(7, null, Given.Uid, AcceptDataLoss: true) };

    [Fact]
    public void The_last_copy_takes_over_if_the_primary_and_a_secondary_die_at_once()
    {
        VolumeRecord next = Written(Input(Full, DeadA, DeadB, LoneC)).ShouldNotBeNull();

        next.Primary.ShouldBe("node-c");
        next.Candidates.ShouldBe(["node-a", "node-b"]);
    }

    [Fact]
    public void The_primary_gets_more_time_while_any_secondary_hears_it() =>
        Plan(Input(Full, Given.Silent("node-a", 4), LoneB, C)).State.ShouldBe(VolumeState.PrimarySuspect);

    [Theory]
    [InlineData(false, "node-c")]
    [InlineData(true, "node-b")]
    public void The_node_of_the_consumer_takes_over_unless_it_may_lack_writes(bool mayMissWrites, string expected) =>
        Written(Input(
            Full with { Consumers = [new("node-c", 1, ConsumerAccess.Exclusive)] }, DeadA, LoneB,
            LoneC with { MayMissWrites = mayMissWrites }))
            .ShouldNotBeNull().Primary.ShouldBe(expected);

    [Theory]
    [InlineData(29, VolumeState.PrimaryLost)]
    [InlineData(30, VolumeState.TakingOver)]
    public void A_copy_that_lost_power_waits_for_the_other_secondary(int seconds, VolumeState expected) =>
        Plan(Input(Full, DeadA, Given.Silent("node-b", seconds), LoneC with { MayMissWrites = true })).State.ShouldBe(expected);

    [Fact]
    public void The_better_copy_is_reopened_while_a_failover_waits_for_it() =>
        Plan(Input(Full, DeadA, LoneB with { State = ReplicaState.Faulted }, LoneC with { MayMissWrites = true })).Actions
            .ShouldBe([new VolumeAction.PrepareSecondary("node-b", 7, "node-a", MustExist: true)]);

    [Fact]
    public void A_candidate_that_rejects_its_check_lets_the_other_one_try() =>
        Written(Input(Full, DeadA, LoneB with { RejectingFor = TimeSpan.FromSeconds(1) }, LoneC))
            .ShouldNotBeNull().Primary.ShouldBe("node-c");

    [Fact]
    public void The_third_copy_takes_over_if_the_successor_dies_before_it_serves()
    {
        VolumeRecord next = Written(Input(Full.TakenOver("node-b", InSync), DeadA, DeadB, LoneC)).ShouldNotBeNull();

        (next.Primary, next.Term, next.StateOf("node-b")).ShouldBe(("node-c", 9, Stale));
    }

    [Fact]
    public void An_outdated_successor_gets_a_record_with_one_candidate() =>
        Written(Input(Full, DeadA, DeadB, LoneC with { IsAgentOutdated = true })).ShouldNotBeNull().Candidates.ShouldBe(["node-a"]);

    [Theory]
    [InlineData(null, "node-c")]
    [InlineData("node-b", "node-b")]
    public void A_forced_failover_takes_the_newest_copy_or_the_named_one(string? named, string expected) => Written(
        Input(Record(Stale, Stale), DeadA, LoneB with { Content = "g1" }, LoneC with { Content = "g2", FormerContents = ["g1"] }) with
        {
            Intent = Forced,
            TrustedNodes = named is null ? [] : [named],
        }).ShouldNotBeNull().Primary.ShouldBe(expected);

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void The_survivor_of_a_failover_is_attached_in_one_plan(bool doesFormerAnswer)
    {
        ObservedReplica former =
            doesFormerAnswer ? Given.Primary(6, ReplicaState.Faulted) with { Node = "node-b" } : Given.Silent("node-b", 1);
        VolumeInput input = Input(Record(Stale, Stale), Degraded, former, Given.Third(term: 6));

        Written(input).ShouldNotBeNull().Secondary.ShouldBe("node-c");
        Plan(input).Actions.Skip(1).ShouldBe(Join("node-c"));
    }

    [Fact]
    public void A_leftover_on_the_successor_of_a_gone_secondary_does_not_hold_up_the_other_secondary()
    {
        ObservedReplica gone = Given.Silent("node-b", Replacement.GoneGrace.TotalSeconds), leftover = B with { Node = "node-d" };
        VolumeInput input = Input(Record(Stale, Stale), Degraded, gone, Given.Third(term: 6), leftover) with
        {
            Candidates = [Node("node-a"), Node("node-c"), Node("node-d")],
        };

        Plan(input).Message.ShouldContain("The secondary moves to node-d");
        Plan(input).Actions.Skip(1).ShouldBe(Join("node-c"));
    }

    [Theory]
    [InlineData(2, 0, "node-b")]
    [InlineData(3, 0, "node-c")]
    [InlineData(3, 3, "node-b")]
    [InlineData(6, 3, "node-c")]
    public void Secondaries_that_fail_take_turns_that_grow(int firstSeconds, int otherSeconds, string expected) => Plan(
        Input(Record(Stale, Stale), Degraded, B, C) with
        {
            Stalls = new() { SecondaryUnfilled = TimeSpan.FromSeconds(firstSeconds) },
            FailedAttempts = new Dictionary<string, TimeSpan> { ["node-c"] = TimeSpan.FromSeconds(otherSeconds) },
        }).Actions[^1].ShouldBe(new VolumeAction.AttachSecondary("node-a", 7, expected));

    [Fact]
    public void A_full_copy_gives_way_to_a_returning_secondary()
    {
        ObservedReplica primary = AWithB with { State = ReplicaState.Syncing };
        primary = primary with { Peers = [new() { Node = "node-b", Connected = true, Resync = new() { Mode = ResyncMode.Full } }] };

        Plan(Input(Record(Syncing, Stale), primary, Given.Secondary(stage: ReplicaState.Syncing), LoneC with { Content = "g1" })).Actions
            .ShouldBe([new VolumeAction.DetachSecondary("node-a", 7)]);
    }

    [Fact]
    public void A_request_and_a_changed_spec_switch_over_to_either_secondary()
    {
        VolumeInput input = Input(Full, A, B, C);
        VolumeInput[] causes =
        [
            input with { Intent = new() { SwitchOverTo = "node-c" } },
            input with { Spec = Spec with { Placement = new() { PrimaryNode = "node-c" } }, PrimaryNodeBefore = "" },
            input with { Candidates = [.. input.Candidates!.Select(node => node with { Schedulable = node.Name == "node-c" })] },
            input with
            {
                Record = Full with { Consumers = [new("node-c", 1, ConsumerAccess.Exclusive)] },
                Fronts = [new("node-c", TimeSpan.Zero, ConsumerAccess.Exclusive, 1)],
                Stalls = new() { ConsumerOnSecondary = FollowConsumer.Delay },
            },
        ];

        VolumeAction check = new VolumeAction.CheckCandidate("node-c", 8, RecoveryPoint.LatestWrite);
        causes.ShouldAllBe(cause => Plan(cause).Actions[0] == check);
    }

    [Fact]
    public void A_rebuilt_record_calls_only_the_partner_InSync_and_the_third_copy_is_attached_again()
    {
        VolumeRecord rebuilt = Written(Input(null, A with { RecordedSecondary = InSync }, B, C)).ShouldNotBeNull();

        rebuilt.Secondaries.ShouldBe([new("node-b", InSync), new("node-c", Stale)]);
        Plan(Input(rebuilt with { RecordId = "id" }, A, B, C)).Actions
            .ShouldBe([new VolumeAction.DetachSecondary("node-a", 7, "node-c")]);
    }

    [Fact]
    public void A_partner_that_is_being_given_up_is_not_rebuilt_as_InSync()
    {
        ObservedReplica primary = A with { RecordedSecondary = InSync, Peers = [new() { Node = "node-b" }, A.Peers[1]] };

        Written(Input(null, primary, B, C)).ShouldNotBeNull().Candidates.ShouldBeEmpty();
    }

    [Fact]
    public void A_rebuild_waits_for_a_silent_third_copy_only_if_it_may_have_taken_over()
    {
        ObservedReplica silent = Given.Silent("node-c", 60), serving = AWithB with { RecordedSecondary = InSync };
        ObservedReplica restarted = Given.Primary(stage: ReplicaState.WaitingArbiter) with { PeerNode = "node-b", Content = "g1" };

        Written(Input(null, serving, B, silent)).ShouldNotBeNull();
        Plan(Input(null, A with { RecordedSecondary = InSync }, B, silent)).Message.ShouldContain("Waiting for node-c");
        Plan(Input(null, restarted, LoneB with { Content = "g1" }, silent)).Message.ShouldContain("Waiting for node-c");
    }

    [Fact]
    public void An_edit_that_calls_the_third_copy_InSync_is_undone()
    {
        VolumeRecord known = Record(InSync, Stale) with { Revision = 20, RecordId = "id" };

        Written(Input(known.WithState("node-c", InSync), AWithB, B, C) with { NewestRecord = known })
            .ShouldNotBeNull().Candidates.ShouldBe(["node-b"]);
    }

    [Theory]
    [InlineData("g1", true)]
    [InlineData("g2", false)]
    public void The_sync_point_of_a_former_peer_counts_only_for_its_generation(string content, bool descends) => Rebuild.Descends(
        A with
        {
            Content = "g3",
            FormerContents = ["g2", "g1"],
            FormerPeers = [new() { Node = "node-c", SyncPoint = 1, Content = content }],
        },
        LoneC with { Content = "g2", FormerContents = ["g1"], ContentSyncPoint = 5 }).ShouldBe(descends);
}
