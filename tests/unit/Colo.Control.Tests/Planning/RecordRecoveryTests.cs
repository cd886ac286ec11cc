using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class RecordRecoveryTests
{
    private static readonly ObservedReplica Primary =
        Given.Primary() with
        {
            PeerNode = "node-b",
            RecordId = "r1",
            RecordRevision = 12,
            HighestTerm = 7,
            RecordedSecondary = SecondaryState.InSync,
        };

    private static readonly ObservedReplica Secondary = Given.Secondary() with { RecordId = "r1", RecordRevision = 9, HighestTerm = 7 };

    [Fact]
    public void A_lost_record_is_rebuilt_above_the_highest_revision_and_never_recreated()
    {
        VolumePlan plan = Given.Plan(null, Primary, Secondary);

        Created(plan).ShouldBe(new VolumeRecord(Given.Uid, 7, "node-a", "node-b", SecondaryState.InSync)
        {
            RollbackTerm = 7,
            RecordId = "r1",
            Initialized = true,
            Revision = 13,
        });
        plan.Phase.ShouldBe(VolumePhase.Degraded);
    }

    [Fact]
    public void A_secondary_that_is_not_provably_in_sync_is_recorded_as_stale()
    {
        Created(Given.Plan(null, Primary with { Connected = false }, Secondary)).SecondaryState.ShouldBe(SecondaryState.Stale);
        Created(Given.Plan(null, Primary with { RecordedSecondary = null }, Secondary)).SecondaryState.ShouldBe(SecondaryState.Stale);
        Created(Given.Plan(null, Primary, Given.Empty("node-b"))).SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    [Theory]
    [InlineData("same", SecondaryState.InSync)]
    [InlineData("older", SecondaryState.Stale)]
    public void The_generations_decide_if_the_primary_has_restarted_without_a_record(string content, SecondaryState expected)
    {
        ObservedReplica restarted =
            Primary with { State = ReplicaState.WaitingArbiter, Connected = false, RecordedSecondary = null, Content = "same" };

        Created(Given.Plan(null, restarted, Secondary with { Content = content })).SecondaryState.ShouldBe(expected);
    }

    [Fact]
    public void A_record_that_is_lost_after_the_swap_of_a_switchover_is_written_again()
    {
        VolumeRecord swapped = Given.Record() with { RecordId = "r1", Revision = 12 };
        VolumeInput input = Given.Input(null, Primary with { Connected = false }, Given.Empty("node-b")) with
        {
            Holders = ["node-a", "node-b"], NewestRecord = swapped, IsRecordConfirmed = true,
        };

        Created(VolumePlanner.Plan(input)).ShouldBe(swapped with { Revision = 13 });
    }

    [Fact]
    public void A_silent_node_that_may_hold_the_newest_copy_is_waited_for()
    {
        VolumePlan plan = Given.Plan(null, Given.Silent("node-a", 60), Secondary);

        plan.Actions.ShouldBeEmpty();
        plan.Message.ShouldContain("waiting for node-a");
    }

    [Fact]
    public void A_node_whose_pool_is_not_mounted_or_whose_replica_cannot_be_read_may_hold_the_newest_copy()
    {
        ObservedReplica alone = Primary with { State = ReplicaState.Degraded, Connected = false };
        VolumeInput unmounted = Given.Input(null, alone, Given.Empty("node-b")) with { Holders = ["node-a", "node-b"] };
        VolumePlanner.Plan(unmounted).Message.ShouldContain("waiting for node-b");
        Given.Plan(null, alone, Given.Empty("node-b") with { State = ReplicaState.Faulted }).Message.ShouldContain("waiting for node-b");
    }

    [Fact]
    public void A_node_that_missed_writes_by_the_newest_record_is_not_waited_for()
    {
        ObservedReplica alone = Primary with { State = ReplicaState.Degraded, Connected = false, RecordedSecondary = SecondaryState.Stale };

        Created(Given.Plan(null, alone, Given.Silent("node-b", 60))).ShouldBe(
            new VolumeRecord(Given.Uid, 7, "node-a", "node-b", SecondaryState.Stale)
            {
                RollbackTerm = 7,
                RecordId = "r1",
                Initialized = true,
                Revision = 13,
            });
        VolumeInput newer = Given.Input(null, alone, Given.Silent("node-b", 60));
        VolumePlanner.Plan(newer with { HighestRevision = 13 }).Message.ShouldContain("waiting for node-b");
        VolumePlanner.Plan(
            newer with { NewestRecord = new VolumeRecord(Given.Uid, 8, "node-b", "node-a", SecondaryState.Stale) { RecordId = "r1" } })
            .Message.ShouldContain("waiting for node-b");
    }

    [Fact]
    public void The_last_known_record_is_restored_if_no_agent_can_have_changed_it()
    {
        VolumeRecord last =
            new(Given.Uid, 8, "node-b", "node-a", SecondaryState.InSync) { RecordId = "r1", Initialized = true, Revision = 14 };
        VolumeInput input = Given.Input(null, Primary, Secondary) with { HighestRevision = 14, NewestRecord = last };

        Created(VolumePlanner.Plan(input)).ShouldBe(last with { Revision = 15 });
        VolumePlanner.Plan(input with { HighestRevision = 15 }).Actions.ShouldBeEmpty();
        VolumePlanner.Plan(input with { Nodes = [Given.Silent("node-a", 60), Secondary] }).Actions.ShouldBeEmpty();
    }

    [Fact]
    public void A_restored_old_record_is_replaced_at_once_if_the_silent_primary_had_no_secondary()
    {
        VolumeRecord old =
            new(Given.Uid, 6, "node-b", "node-a", SecondaryState.InSync) { RecordId = "r1", Initialized = true, Revision = 10 };
        VolumeRecord last =
            new(Given.Uid, 7, "node-a", "node-b", SecondaryState.Stale) { RecordId = "r1", Initialized = true, Revision = 12 };
        VolumeInput input =
            Given.Input(old, Given.Silent("node-a", 60), Given.Silent("node-b", 60)) with { HighestRevision = 12, NewestRecord = last };

        VolumePlanner.Plan(input).Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.ReplaceRecord>().Next
            .ShouldBe(last with { Revision = 13 });
        VolumePlanner.Plan(input with { NewestRecord = last with { SecondaryState = SecondaryState.Syncing } }).Actions.ShouldBeEmpty();
    }

    [Fact]
    public void A_user_who_accepts_the_loss_gets_the_newest_copy_that_answers_under_a_term_above_all()
    {
        VolumeIntent forced = VolumeIntent.None with { Failover = new FailoverRequest(3, null, Given.Uid, AcceptDataLoss: true) };
        VolumeInput input = Given.Input(null, Given.Silent("node-a", 60), Secondary, intent: forced) with { HighestRevision = 12 };

        VolumePlanner.Plan(input).Actions.ShouldBe([
            new VolumeAction.CheckCandidate("node-b", 108, RecoveryPoint.LatestWrite, AcceptDataLoss: true),
            new VolumeAction.CreateRecord(
                new VolumeRecord(Given.Uid, 108, "node-b", "node-a", SecondaryState.Stale)
                {
                    RollbackTerm = 108,
                    RecordId = "r1",
                    Initialized = true,
                    Revision = 13,
                }),
            new VolumeAction.Promote("node-b", 108, RecoveryPoint.LatestWrite),
        ]);
    }

    [Fact]
    public void A_primary_from_a_backup_neither_serves_under_a_rebuilt_record_nor_wins_a_forced_one()
    {
        ObservedReplica restored = Primary with { State = ReplicaState.WaitingArbiter, Connected = false, Content = "old" };
        ObservedReplica newer = Secondary with { State = ReplicaState.Prepared, Content = "new", FormerContents = ["old"] };

        Created(Given.Plan(null, restored, newer)).Content.ShouldBe("new");
        ForcedPrimary(restored, newer).ShouldBe("node-b");
    }

    [Fact]
    public void A_forced_rebuild_prefers_a_healthy_secondary_to_a_faulted_primary() =>
        ForcedPrimary(Primary with { State = ReplicaState.Faulted }, Secondary).ShouldBe("node-b");

    [Fact]
    public void A_forced_rebuild_prefers_a_connected_secondary_to_a_replaced_one_with_a_higher_revision() =>
        ForcedPrimary(Secondary with { Node = "node-a", Connected = false, Content = "old", RecordRevision = 99 }, Secondary)
            .ShouldBe("node-b");

    [Fact]
    public void A_forced_rebuild_prefers_a_complete_copy_to_an_empty_one_with_a_higher_revision()
    {
        ObservedReplica detached = Secondary with { State = ReplicaState.Prepared, Connected = false };

        ForcedPrimary(detached with { Node = "node-a", RecordRevision = 99 }, detached with { Content = "g1" }).ShouldBe("node-b");
    }

    [Theory]
    [InlineData("", null)]
    [InlineData("g1", "node-c@20")]
    public void A_forced_rebuild_asks_for_trust_in_a_replaced_copy_only_if_that_has_content(string content, string? consent)
    {
        ObservedReplica replaced = Secondary with { Node = "node-c", State = ReplicaState.Prepared, Connected = false, Content = content };
        VolumeInput input = Given.Input(null, Given.Silent("node-a", 60), Given.Silent("node-b", 60));

        VolumePlan plan = VolumePlanner.Plan(input with
        {
            Nodes = [.. input.Nodes, replaced],
            NewestRecord = Given.Record() with { RecordId = replaced.RecordId, Revision = 20 },
            Intent = new() { Failover = new FailoverRequest(7, null, Given.Uid, AcceptDataLoss: true) },
        });

        plan.Actions.ShouldBeEmpty();
        plan.Consent.ShouldBe(consent);
    }

    [Theory]
    [InlineData(RecoveryPoint.LatestWrite, RecoveryPoint.LastCheckpoint)]
    [InlineData(RecoveryPoint.LastCheckpoint, RecoveryPoint.LatestWrite)]
    public void A_forced_rebuild_serves_the_requested_recovery_point_also_after_an_interruption(RecoveryPoint asked, RecoveryPoint ofSpec)
    {
        VolumeInput input = Given.Input(
            null, Given.Silent("node-a", 60), Secondary, Given.Spec() with { Failover = new() { RecoveryPoint = ofSpec } },
            new() { Failover = new FailoverRequest(7, asked, Given.Uid, AcceptDataLoss: true) });

        VolumePlan first = VolumePlanner.Plan(input);
        VolumeRecord rebuilt = first.Actions.OfType<VolumeAction.CreateRecord>().Single().Record;

        VolumeAction promotion = new VolumeAction.Promote("node-b", rebuilt.Term, asked);
        first.Actions.ShouldContain(promotion);
        VolumePlanner.Plan(input with { Record = rebuilt }).Actions.ShouldContain(promotion);

        ObservedReplica candidate = Secondary with
        {
            ForcedTerm = rebuilt.Term,
            CheckpointFailoverTerm = asked == RecoveryPoint.LastCheckpoint ? rebuilt.Term : 0,
            HoldsCheckpoint = true,
        };
        Given.Plan(rebuilt, input.Nodes[0], candidate, input.Spec).Actions.ShouldContain(promotion, "the request is gone");
    }

    [Fact]
    public void A_volume_whose_nodes_report_no_replica_is_not_taken_for_a_new_one()
    {
        VolumePlan plan = VolumePlanner.Plan(
            Given.Input(null, Given.Empty("node-a"), Given.Empty("node-b")) with { Holders = ["node-a", "node-b"] });

        plan.Actions.ShouldBe([new VolumeAction.FindReplica("node-a"), new VolumeAction.FindReplica("node-b")]);
        plan.Message.ShouldContain("No node reports a replica");
    }

    [Fact]
    public void A_volume_whose_record_was_seen_is_not_taken_for_a_new_one()
    {
        VolumeInput input = Given.Input(null, Given.Silent("node-a", 60), Given.Empty("node-b"));

        VolumePlanner.Plan(input with { NewestRecord = Given.Record() }).Message.ShouldContain("waiting for node-a");
    }

    [Fact]
    public void A_primary_that_has_seen_a_newer_term_is_not_recorded_again()
    {
        VolumePlan plan = Given.Plan(null, Primary with { HighestTerm = 8 }, Secondary);

        plan.Actions.ShouldBeEmpty();
        plan.Message.ShouldContain("No single node is the primary of term 8");
    }

    [Fact]
    public void A_restored_old_record_promotes_no_replica()
    {
        VolumeRecord old = Given.Record() with { RecordId = "r1", Revision = 10 };

        VolumePlan plan = VolumePlanner.Plan(Given.Input(old, Given.Silent("node-a", 60), Secondary) with { HighestRevision = 12 });

        plan.State.ShouldBe(VolumeState.RecordLost);
        plan.Actions.ShouldBeEmpty();
        plan.Message.ShouldContain("an old copy of the record was restored");
    }

    [Fact]
    public void A_restored_old_record_is_repaired_from_what_the_primary_says()
    {
        VolumeRecord old = Given.Record() with { RecordId = "r1", Revision = 10 };
        ObservedReplica alone = Primary with { State = ReplicaState.Degraded, Connected = false, RecordedSecondary = SecondaryState.Stale };

        VolumePlan plan = Given.Plan(old, alone, Secondary);

        VolumeAction.ReplaceRecord repair = plan.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.ReplaceRecord>();
        repair.Expected.ShouldBe(old);
        repair.Next.ShouldBe(old with { SecondaryState = SecondaryState.Stale, Initialized = true, Revision = 13 });
    }

    [Fact]
    public void Another_record_under_the_replicas_volume_is_replaced_by_theirs()
    {
        VolumeRecord other = Given.Record(SecondaryState.Syncing, 1) with { RecordId = "r2", Revision = 20 };

        VolumePlan plan = Given.Plan(other, Primary, Secondary);

        plan.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.ReplaceRecord>().Next
            .ShouldBe(new VolumeRecord(Given.Uid, 7, "node-a", "node-b", SecondaryState.InSync)
            {
                RollbackTerm = 7,
                RecordId = "r1",
                Initialized = true,
                Revision = 21,
            });
    }

    [Theory]
    [InlineData("edited", "g1")]
    [InlineData("r1", "edited")]
    public void An_edit_of_the_ID_or_the_content_does_not_become_the_known_record(string id, string content)
    {
        VolumeRecord known = Given.Record() with { RecordId = "r1", Content = "g1", Initialized = true, Revision = 12 };
        VolumeInput input = Given.Input(known with { RecordId = id, Content = content }, Primary, Secondary) with { NewestRecord = known };

        input.KnownRecord.ShouldBe(known);
        Replaced(input).ShouldBe(known with { Revision = 13 });
    }

    [Fact]
    public void An_ID_that_was_edited_before_the_control_plane_started_is_replaced_by_that_of_the_replicas()
    {
        VolumeRecord edited = Given.Record() with { RecordId = "edited", Initialized = true, Revision = 12 };

        Replaced(Given.Input(edited, Primary, Secondary) with { NewestRecord = edited }).RecordId.ShouldBe("r1");
    }

    [Fact]
    public void The_repair_of_an_edit_does_not_undo_Stale()
    {
        VolumeRecord known = Given.Record() with { RecordId = "r1", Content = "g1", Initialized = true, Revision = 12 };
        VolumeRecord stored = known with { Content = "g0", SecondaryState = SecondaryState.Stale };

        Replaced(Given.Input(stored, Primary, Secondary) with { NewestRecord = known })
            .ShouldBe(known with { SecondaryState = SecondaryState.Stale, Revision = 13 });
    }

    [Fact]
    public void A_released_primary_is_reopened_under_a_restored_record_only_if_its_secondary_reports_the_same_term()
    {
        VolumeRecord old = Given.Record() with { RecordId = "r1", Initialized = true, Revision = 8 };
        bool Reopens(ObservedReplica other) =>
            VolumePlanner.Plan(Given.Input(old, Given.Empty("node-a"), other) with { HighestRevision = 9 })
                .Actions.OfType<VolumeAction.PreparePrimary>().Any();

        Reopens(Secondary).ShouldBeTrue();
        Reopens(Secondary with { HighestTerm = 8 }).ShouldBeFalse();
        Reopens(Given.Silent("node-b", 60)).ShouldBeFalse();
    }

    [Fact]
    public void A_rebuild_for_a_primary_that_lost_power_waits_until_its_secondary_reports_its_content()
    {
        ObservedReplica rebooted = Primary with { State = ReplicaState.WaitingArbiter, Content = "g1", MayMissWrites = true };

        Given.Plan(null, rebooted, Secondary).Actions.ShouldBeEmpty();
        Created(Given.Plan(null, rebooted, Secondary with { Connected = false, Content = "g1" }))
            .SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Fact]
    public void A_fenced_primary_continues_if_the_record_was_lost_before_its_equal_secondary_was_promoted()
    {
        ObservedReplica fenced = Primary with { State = ReplicaState.Fenced, Content = "g1" };
        ObservedReplica candidate = Secondary with { Connected = false, Content = "g1" };
        VolumeInput input = Given.Input(null, fenced, candidate);

        VolumeRecord rebuilt = Created(VolumePlanner.Plan(input));

        (rebuilt.Primary, rebuilt.Term, rebuilt.SecondaryState).ShouldBe(("node-a", 7, SecondaryState.InSync));
        Given.Plan(null, fenced, candidate with { Content = "g2" }).Actions.ShouldBeEmpty();
        VolumePlanner.Plan(input with { Nodes = [.. input.Nodes, Given.Silent("node-c", 60)] }).Actions.ShouldBeEmpty();
    }

    [Fact]
    public void A_fenced_primary_continues_if_the_record_was_restored_before_its_equal_secondary_was_promoted()
    {
        ObservedReplica fenced = Primary with { State = ReplicaState.Fenced, Content = "g1" };
        VolumeRecord restored = Given.Record() with { RecordId = fenced.RecordId, Revision = fenced.RecordRevision - 1 };
        ObservedReplica candidate = Secondary with { Connected = false, Content = "g1", RecordRevision = restored.Revision };

        VolumeRecord rebuilt = Replaced(Given.Input(restored, fenced, candidate));

        (rebuilt.Primary, rebuilt.Term, rebuilt.SecondaryState).ShouldBe(("node-a", 7, SecondaryState.InSync));
        Given.Plan(restored, fenced, candidate with { HighestTerm = 8 }).Actions.ShouldBeEmpty();
    }

    [Fact]
    public void The_status_recommends_the_serving_primary_if_the_promoted_copy_has_no_writes()
    {
        VolumeRecord restored = Given.Record(SecondaryState.Stale) with { RecordId = "r1", Revision = 12 };
        ObservedReplica resumed =
            Primary with { State = ReplicaState.Degraded, Connected = false, Content = "g2", FormerContents = ["g1"] };
        ObservedReplica promoted = Secondary with
        {
            Role = Role.Primary, State = ReplicaState.WaitingArbiter, Term = 8, HighestTerm = 8, Connected = false, Content = "g1",
        };
        VolumeInput input = Given.Input(restored, resumed, promoted);
        VolumeIntent force = new() { Failover = new FailoverRequest(7, null, Given.Uid, AcceptDataLoss: true) };

        VolumePlanner.Plan(input).Message.ShouldContain("node-a has the newest copy");
        VolumePlanner.Plan(input with { Intent = force }).Actions.OfType<VolumeAction.ReplaceRecord>().Single().Next.Primary
            .ShouldBe("node-a");
        Given.Plan(restored, resumed, promoted with { Content = "g3" }).Message.ShouldContain("node-b reports the newest copy");
    }

    private static VolumeRecord Replaced(VolumeInput input) =>
        VolumePlanner.Plan(input).Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.ReplaceRecord>().Next;

    private static string ForcedPrimary(ObservedReplica a, ObservedReplica b) =>
        Given.Plan(null, a, b, intent: new() { Failover = new FailoverRequest(7, null, Given.Uid, AcceptDataLoss: true) })
            .Actions.OfType<VolumeAction.CreateRecord>().Single().Record.Primary;

    private static VolumeRecord Created(VolumePlan plan) =>
        plan.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.CreateRecord>().Record;
}
