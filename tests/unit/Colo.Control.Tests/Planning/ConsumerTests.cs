using Colo.Contracts;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Control.Tests.Planning;

public sealed class ConsumerTests
{
    private const ConsumerAccess Exclusive = ConsumerAccess.Exclusive;
    private const ConsumerAccess Shared = ConsumerAccess.Shared;

    private static readonly PodCheck NoPod = new(false, "no pod");
    private static readonly PodCheck Abandoned = NoPod with { IsAbandoned = true };
    private static readonly VolumeConsumer X = new("x", 5, Exclusive);
    private static readonly VolumeIntent Delete = VolumeIntent.None with { Delete = true };

    private static readonly ObservedReplica Primary =
        Given.Primary() with { PeerNode = "node-b", RecordId = "r1", RecordRevision = 12, RecordedSecondary = SecondaryState.InSync };

    [Fact]
    public void A_node_with_a_pod_is_granted_with_the_revision_of_the_change_as_its_token()
    {
        VolumeInput input = Input([], Asks("x"));

        VolumeAction.ReplaceRecord change = VolumePlanner.Plan(input).Consumers.Change.ShouldNotBeNull();

        change.Expected.ShouldBe(input.Record);
        change.Next.ShouldBe(input.Record! with { Consumers = [new("x", 13, Exclusive)] });
    }

    [Fact]
    public void A_consumer_that_only_renews_its_Lease_loses_the_volume_when_its_pod_is_gone()
    {
        FakeTimeProvider time = new();
        StallTimers timers = new(time);
        VolumeInput running = Input([X], Silent("x", 1), Asks("y")), ended = With(running, "x", NoPod);
        VolumeConsumer[]? NextAfterTimeout(VolumeInput input)
        {
            time.Advance(ConsumerPlanner.LostOtherwise);
            return Next(input with { Fronts = timers.WithUnusedTimes(input.Fronts, input.Pods) });
        }

        NextAfterTimeout(running).ShouldBeNull();
        NextAfterTimeout(ended).ShouldBeNull("the node may still be flushing");
        NextAfterTimeout(ended).ShouldBe([new("y", 13, Exclusive)]);
    }

    [Fact]
    public void A_request_waits_for_the_check_of_its_pod()
    {
        ConsumerPlan plan = VolumePlanner.Plan(Input([], Asks("x")) with { Pods = new Dictionary<string, PodCheck>() }).Consumers;

        plan.Change.ShouldBeNull();
        plan.Waiting.ShouldBeEmpty();
        plan.PodsToCheck.ShouldBe(["x"]);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(null)]
    public void A_node_without_a_proven_pod_is_refused_and_displaces_no_consumer(bool? hasPod)
    {
        ConsumerPlan plan = VolumePlanner.Plan(With(Input([X], Silent("x", 600), Asks("y")), "y", new(hasPod, "the reason"))).Consumers;

        plan.Change.ShouldBeNull();
        plan.Waiting.ShouldHaveSingleItem().Message.ShouldBe("y may not use the volume: the reason");
    }

    [Fact]
    public void A_revoked_front_is_never_granted_again() => Next(Input([], Uses(X))).ShouldBeNull();

    [Fact]
    public void A_consumer_at_rest_needs_no_change_and_no_check()
    {
        ConsumerPlan plan = VolumePlanner.Plan(Input([X], Uses(X))).Consumers;

        plan.Change.ShouldBeNull();
        plan.PodsToCheck.ShouldBeEmpty();
    }

    [Fact]
    public void A_front_that_has_not_read_its_grant_yet_keeps_it() => Next(Input([X], Asks("x"))).ShouldBeNull();

    [Fact]
    public void A_grant_that_its_reachable_agent_does_not_report_is_revoked()
    {
        Next(Input([X], Idle("x"))).ShouldBe([]);
        Next(Input([X], Uses(X with { Token = 3 }))).ShouldBe([]);
    }

    [Fact]
    public void A_released_volume_goes_to_the_waiting_node_in_one_change() =>
        Next(Input([X], Idle("x"), Asks("y"))).ShouldBe([new("y", 13, Exclusive)]);

    [Fact]
    public void A_second_node_waits_while_the_first_uses_the_volume_even_without_a_pod()
    {
        ConsumerPlan plan = VolumePlanner.Plan(With(Input([X], Uses(X), Asks("y")), "x", NoPod)).Consumers;

        plan.Change.ShouldBeNull();
        plan.Waiting.ShouldHaveSingleItem().Message.ShouldContain("y waits: the volume is in use on x");
    }

    [Fact]
    public void Without_a_request_a_consumer_is_revoked_only_if_its_agent_its_pod_and_its_kubelet_are_gone()
    {
        VolumeInput input = Input([X], Silent("x", 3600));

        VolumePlanner.Plan(input).Consumers.PodsToWatch.ShouldBe(["x"]);
        Next(input).ShouldBeNull();
        Next(With(input, "x", NoPod)).ShouldBeNull();
        Next(With(Input([X], Uses(X)), "x", Abandoned)).ShouldBeNull();
        VolumePlanner.Plan(With(input, "x", Abandoned)).Consumers.Revoked.ShouldBe([new("x", IsLost: true)]);
    }

    [Fact]
    public void A_consumer_that_a_new_leader_has_not_heard_keeps_its_grant()
    {
        Next(Input([X])).ShouldBeNull();
        Next(With(Input([X], Asks("y")), "x", NoPod)).ShouldBeNull();
    }

    [Theory]
    [InlineData(false, true, 2.9, false)]
    [InlineData(false, true, 3, true)]
    [InlineData(false, false, 29, false)]
    [InlineData(true, false, 29, false)]
    [InlineData(null, false, 29, false)]
    [InlineData(true, false, 30, true)]
    public void A_silent_consumer_loses_the_volume_soon_only_if_its_pod_and_its_kubelet_are_gone(
        bool? hasPod, bool isAbandoned, double seconds, bool isRevoked)
    {
        PodCheck pod = new(hasPod) { IsAbandoned = isAbandoned };
        ConsumerPlan plan = VolumePlanner.Plan(With(Input([X], Silent("x", seconds), Asks("y")), "x", pod)).Consumers;

        plan.Revoked.ShouldBe(isRevoked ? [new Revocation("x", IsLost: true)] : []);
        plan.Granted.ShouldBe(isRevoked ? new("y", 13, Exclusive) : null);
        plan.PodsToCheck.ShouldBe(["y", "x"]);
    }

    [Fact]
    public void A_consumer_that_answers_loses_the_volume_only_if_its_pod_and_its_kubelet_are_gone()
    {
        VolumeInput input = Input([X], Uses(X), Asks("y"));

        Next(With(input, "x", NoPod)).ShouldBeNull();
        VolumePlanner.Plan(With(input, "x", Abandoned)).Consumers.Revoked.ShouldBe([new("x", IsLost: true)]);
    }

    [Fact]
    public void Two_nodes_can_share_a_volume_and_a_third_waits()
    {
        VolumeConsumer[] both = [X with { Access = Shared }, new("y", 13, Shared)];

        Next(Input([both[0]], Uses(both[0]), Asks("y", Shared))).ShouldBe(both);
        VolumePlanner.Plan(Input(both, Uses(both[0]), Uses(both[1]), Asks("z", Shared))).Consumers.Waiting.ShouldHaveSingleItem().Message
            .ShouldContain("at most 2 nodes");
    }

    [Fact]
    public void A_pod_never_shares_a_volume_with_the_pod_that_it_replaces()
    {
        VolumeConsumer former = X with { Access = Shared };
        VolumeInput Replaced(ObservedFront front) => With(Input([former], front, Asks("y", Shared)), "x", NoPod);

        Next(Replaced(Silent("x", 30))).ShouldBe([new("y", 13, Shared)]);
        Next(Replaced(Silent("x", 1))).ShouldBeNull();
        Next(Replaced(Uses(former))).ShouldBeNull();
        VolumePlanner.Plan(Replaced(Uses(former))).Consumers.PodsToCheck.ShouldBe(["y", "x"]);
    }

    [Fact]
    public void Shared_and_exclusive_access_do_not_mix()
    {
        Next(Input([X], Uses(X), Asks("y", Shared))).ShouldBeNull();
        Next(Input([X with { Access = Shared }], Uses(X with { Access = Shared }), Asks("y"))).ShouldBeNull();
    }

    [Fact]
    public void Two_requests_never_get_the_same_token() =>
        Next(Input([], Asks("y", Shared), Asks("x", Shared))).ShouldBe([new("x", 13, Shared)]);

    [Fact]
    public void The_status_lists_a_bounded_number_of_waiting_nodes() =>
        VolumePlanner.Plan(Input([X], [Uses(X), .. Enumerable.Range(0, 50).Select(i => Asks($"n{i}"))])).Consumers.Waiting.Count
            .ShouldBe(8);

    [Theory]
    [InlineData(SecondaryState.Stale, ReplicaState.Degraded, VolumeState.SecondaryLost)]
    [InlineData(SecondaryState.Syncing, ReplicaState.Syncing, VolumeState.Syncing)]
    public void A_volume_without_a_secondary_in_sync_is_granted_too(SecondaryState recorded, ReplicaState primary, VolumeState state)
    {
        VolumeInput input = Input([], Asks("x"));
        VolumePlan plan = VolumePlanner.Plan(input with
        {
            Record = input.Record! with { SecondaryState = recorded },
            Nodes = [Primary with { State = primary }, recorded == SecondaryState.Stale ? Given.Silent("node-b", 9) : Given.Secondary()],
        });

        plan.State.ShouldBe(state);
        plan.Consumers.Granted.ShouldNotBeNull();
    }

    [Fact]
    public void The_revision_does_not_rise_while_a_restored_record_could_go_unnoticed()
    {
        VolumeInput input = Input([], Asks("x")) with { Nodes = [Given.Silent("node-a", 1), Given.Silent("node-b", 1)] };

        Next(input).ShouldBeNull();
        Next(input with { IsRecordConfirmed = true }).ShouldNotBeNull();
    }

    [Fact]
    public void A_volume_in_use_is_not_deleted_and_still_fails_over()
    {
        VolumeInput input = Input([X], Uses(X)) with { Intent = Delete };

        VolumePlanner.Plan(input).Actions.OfType<VolumeAction.DeleteReplica>().ShouldBeEmpty();
        VolumePlanner.Plan(input).Message.ShouldContain("The deletion waits until no pod on x uses the volume");
        VolumePlanner.Plan(input with { Nodes = [Given.Silent("node-a", 60), Given.Secondary()] }).State.ShouldBe(VolumeState.TakingOver);
    }

    [Theory]
    [InlineData(true, 299, false)]
    [InlineData(true, 300, true)]
    [InlineData(false, 3, true)]
    public void A_deletion_does_not_block_on_a_dead_consumer(bool hasPod, double seconds, bool isDeleted)
    {
        VolumeInput input = With(Input([X], Silent("x", seconds)), "x", hasPod ? PodCheck.Found : Abandoned) with
        {
            Intent = Delete,
            DeadNodeGrace = TimeSpan.FromMinutes(5),
        };

        (VolumePlanner.Plan(input).State == VolumeState.Deleting).ShouldBe(isDeleted);
        Next(input).ShouldBe(isDeleted ? [] : null);
    }

    [Theory]
    [InlineData(300, 299, false)]
    [InlineData(299, 300, false)]
    [InlineData(300, 300, true)]
    public void A_deletion_does_not_wait_for_a_consumer_whose_replicas_are_all_dead(int primary, int secondary, bool isDeleted)
    {
        VolumeInput input = Input([X], Uses(X)) with
        {
            Nodes = [Given.Silent("node-a", primary), Given.Silent("node-b", secondary)],
            Intent = Delete,
            DeadNodeGrace = TimeSpan.FromMinutes(5),
        };

        VolumePlanner.Plan(input).Actions.OfType<VolumeAction.DeleteRecord>().Any().ShouldBe(isDeleted);
    }

    [Fact]
    public void A_request_neither_gets_nor_keeps_a_volume_that_is_being_deleted()
    {
        VolumePlan plan = VolumePlanner.Plan(Input([], Asks("x")) with { Intent = Delete });

        plan.State.ShouldBe(VolumeState.Deleting);
        plan.Consumers.Change.ShouldBeNull();
    }

    [Fact]
    public void A_lost_record_that_the_operator_knows_gets_its_consumers_back_even_if_they_are_silent()
    {
        VolumeInput input = With(Input([X], Silent("x", 5)), "x", new(null));

        Rebuilt(input with { Record = null, NewestRecord = input.Record }).Consumers.ShouldBe([X]);
    }

    [Fact]
    public void A_lost_record_gets_the_running_consumer_and_not_the_one_that_it_replaced() =>
        Rebuilt(Input([], Uses(X), Uses(new("y", 9, Exclusive))) with { Record = null }).Consumers.ShouldBe([new("y", 9, Exclusive)]);

    [Fact]
    public void A_restored_record_does_not_bring_a_revoked_consumer_back_beside_its_successor()
    {
        VolumeConsumer successor = new("y", 20, Exclusive);

        VolumeRecord rebuilt = Rebuilt(Restored(Input([X], Uses(X), Uses(successor))));

        rebuilt.Consumers.ShouldBe([successor]);
        rebuilt.Revision.ShouldBe(21, "a later token must be higher");
    }

    [Fact]
    public void A_restored_record_does_not_bring_back_a_consumer_whose_revocation_the_primary_has_seen() =>
        Rebuilt(Restored(Input([X], Uses(X))) with { Nodes = [Primary with { RevokedBelow = 9 }, Given.Secondary()] })
            .Consumers.ShouldBeEmpty();

    [Fact]
    public void A_node_outside_the_record_that_reports_a_newer_copy_blocks_no_grant()
    {
        VolumeInput input = Input([], Asks("x"));
        ObservedReplica stranger = Primary with { Node = "node-c", RecordRevision = 99 };

        Next(input with { IsRecordConfirmed = true, Nodes = [.. input.Nodes, stranger] }).ShouldBe([new("x", 13, Exclusive)]);
    }

    [Fact]
    public void A_restored_record_keeps_a_silent_consumer_only_if_its_pod_exists_and_there_was_no_failover()
    {
        VolumeInput input = Restored(Input([X], Silent("x", 5)));

        Rebuilt(input).Consumers.ShouldBe([X]);
        Rebuilt(With(input, "x", NoPod)).Consumers.ShouldBeEmpty();
        Rebuilt(input with { Record = input.Record! with { Term = 6 } }).Consumers.ShouldBeEmpty();
    }

    [Fact]
    public void A_front_that_the_restored_record_had_revoked_stays_revoked() =>
        Rebuilt(Restored(Input([], Uses(X)))).Consumers.ShouldBeEmpty();

    [Fact]
    public void A_reported_token_needs_a_pod_and_cannot_use_up_the_revisions()
    {
        Rebuilt(With(Restored(Input([X], Uses(X), Uses(new("y", 20, Exclusive)))), "y", NoPod)).Consumers.ShouldBe([X]);
        Rebuilt(Restored(Input([X], Uses(X), Uses(new("y", 1L << 59, Exclusive))))).Revision.ShouldBe(13);
    }

    [Fact]
    public void A_record_is_not_rebuilt_before_the_pods_of_its_consumers_are_checked()
    {
        VolumePlan plan = VolumePlanner.Plan(Input([], Uses(X)) with { Record = null, Pods = new Dictionary<string, PodCheck>() });

        plan.Actions.ShouldBeEmpty();
        plan.Consumers.PodsToCheck.ShouldBe(["x"]);
    }

    [Fact]
    public void A_failed_pod_check_delays_the_rebuild_of_a_record_for_a_limited_time()
    {
        VolumeInput input = With(Input([], Uses(X)), "x", new(null, "timed out")) with { Record = null };

        VolumePlan plan = VolumePlanner.Plan(input);

        plan.Actions.ShouldBeEmpty();
        plan.Message.ShouldContain("timed out");
        plan.Consumers.PodsToCheck.ShouldBe(["x"]);
        Rebuilt(input with { Stalls = new() { RecordLost = TimeSpan.FromMinutes(1) } }).Consumers.ShouldBeEmpty();
    }

    [Fact]
    public void A_forced_rebuild_of_the_record_keeps_no_consumer() =>
        Rebuilt(Input([], Uses(X)) with
        {
            Record = null,
            Intent = VolumeIntent.None with { Failover = new(7, ForceUid: Given.Uid, AcceptDataLoss: true) },
        }).Consumers.ShouldBeEmpty();

    private static ObservedFront Asks(string node, ConsumerAccess access = Exclusive) => new(node, TimeSpan.Zero, access);

    private static ObservedFront Uses(VolumeConsumer grant) => new(grant.Node, TimeSpan.Zero, grant.Access, grant.Token);

    private static ObservedFront Idle(string node) => new(node, TimeSpan.Zero);

    private static ObservedFront Silent(string node, double seconds) => new(node, TimeSpan.FromSeconds(seconds));

    /// <summary>A protected volume at revision 12. Each node has a pod.</summary>
    private static VolumeInput Input(VolumeConsumer[] consumers, params ObservedFront[] fronts) => Given.Input(
        Given.Record() with { Revision = 12, RecordId = "r1", Initialized = true, Consumers = consumers }, Primary, Given.Secondary()) with
    {
        Fronts = fronts,
        Pods = fronts.ToDictionary(f => f.Node, _ => PodCheck.Found),
    };

    private static VolumeInput With(VolumeInput input, string node, PodCheck pod) =>
        input with { Pods = new Dictionary<string, PodCheck>(input.Pods) { [node] = pod } };

    private static VolumeInput Restored(VolumeInput input) => input with { Record = input.Record! with { Revision = 6 } };

    /// <summary>Null: no change.</summary>
    private static VolumeConsumer[]? Next(VolumeInput input) => VolumePlanner.Plan(input).Consumers.Change?.Next.Consumers.ToArray();

    private static VolumeRecord Rebuilt(VolumeInput input)
    {
        VolumePlan plan = VolumePlanner.Plan(input);
        plan.State.ShouldBe(VolumeState.RecordLost);
        plan.Consumers.Change.ShouldBeNull();
        return plan.Actions.Select(a => (a as VolumeAction.CreateRecord)?.Record ?? (a as VolumeAction.ReplaceRecord)?.Next)
            .OfType<VolumeRecord>().ShouldHaveSingleItem();
    }
}
