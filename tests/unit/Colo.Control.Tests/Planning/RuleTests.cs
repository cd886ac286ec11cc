using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

/// <summary>Each test plants a bug in a legal plan.</summary>
public sealed class RuleTests
{
    private static readonly VolumeInput Healthy = Given.Input(Given.Record(), Given.Primary(), Given.Secondary());

    private static readonly VolumeInput PrimaryDead =
        Given.Input(Given.Record(), Given.Silent("node-a", 60), Given.Secondary() with { Connected = false });

    [Fact]
    public void A_takeover_must_raise_the_term() =>
        BrokenRule(PrimaryDead, WithRecord(next => next with { Term = 7 })).ShouldContain("the term rises with the primary");

    [Fact]
    public void A_stale_secondary_must_not_take_over()
    {
        VolumeRecord stale = Given.Record(SecondaryState.Stale);
        VolumeAction[] steps = Takeover.Steps(stale, PrimaryDead.Nodes[1], RecoveryPoint.LatestWrite, "planted");

        Broken(PrimaryDead with { Record = stale }, steps).ShouldContain("only a secondary in sync takes over");
    }

    [Fact]
    public void A_candidate_must_be_checked_before_the_record_changes() =>
        BrokenRule(PrimaryDead, actions => actions.Where(a => a is not VolumeAction.CheckCandidate)).ShouldContain("a candidate proves");

    [Fact]
    public void A_promotion_must_follow_the_change_of_the_record() =>
        BrokenRule(PrimaryDead, actions => actions.Reverse()).ShouldContain("the record names a primary and its term first");

    [Fact]
    public void The_control_plane_must_not_write_InSync()
    {
        VolumeRecord syncing = Given.Record(SecondaryState.Syncing);

        Broken(Healthy with { Record = syncing }, new VolumeAction.ReplaceRecord(syncing, Given.Record(), "planted"))
            .ShouldContain("only a primary writes InSync");
    }

    [Fact]
    public void A_secondary_in_sync_must_not_be_deleted() =>
        Broken(Healthy, new VolumeAction.DeleteReplica("node-b", 7, Healthy.Record)).ShouldContain("a secondary in sync is never deleted");

    [Fact]
    public void A_recorded_snapshot_must_not_leave_a_current_copy()
    {
        SnapshotReport report = new() { Snapshot = new() { Id = SnapshotIdentity.IdOf(1), Owner = "o" }, Stage = SnapshotStage.Complete };
        SnapshotInput input = new(Given.Record(), [new("o", report.Snapshot.Id)], [new("node-a", "", [report])]);

        Should.Throw<InvariantException>(
                () => SnapshotActionRules.Check(input, [new SnapshotAction.Remove("node-a", report.Snapshot.Id, OnlyIfCutting: false)]))
            .Message.ShouldContain("a current copy keeps each snapshot");
    }

    [Theory]
    [InlineData(SecondaryState.InSync, "only a primary writes InSync")]
    [InlineData(SecondaryState.None, "keeps all that it wants")]
    public void A_move_must_neither_call_its_target_InSync_nor_drop_the_last_copy_in_sync(SecondaryState target, string rule)
    {
        VolumeRecord moving = Given.Record().WithAdded("node-c");
        VolumeRecord next = target == SecondaryState.None ? moving.Without("node-b") : moving.WithState("node-c", target);

        Broken(Given.Input(moving, Given.Primary(), Given.Secondary()), new VolumeAction.ReplaceRecord(moving, next, "planted"))
            .ShouldContain(rule);
    }

    [Fact]
    public void A_secondary_vm_must_not_take_over_before_its_disks()
    {
        VmInstance secondary = new() { Node = "b", Token = 2, Stage = InstanceStage.InSync };
        VmRecord record = new() { Term = 1, LastToken = 2, Secondary = secondary };
        VmInput input = new("uid", null!, record, [new("root") { Primary = "a", Secondary = "b" }], default);

        Should.Throw<InvariantException>(
                () => VmRecordRules.Check(input, record with { Revision = 1, Term = 2, Primary = secondary, Secondary = null }))
            .Message.ShouldContain("only after all its disks have");
    }

    [Fact]
    public async Task A_plan_that_breaks_a_rule_runs_no_action_and_is_reported()
    {
        VolumePlan plan = VolumePlanner.Plan(PrimaryDead);
        plan = plan with { Actions = [.. WithRecord(next => next with { Term = 7 })(plan.Actions)] };
        VolumeObservation seen = new(PrimaryDead.Record, null, [], new Dictionary<string, ObservedAgent>());

        // Any call to an agent or to the record would throw.
        VolumeOutcome outcome = await new VolumeReconciler(Given.Uid, null!, null!, null!, TimeProvider.System)
            .ExecuteAsync(null!, new(plan, PrimaryDead, seen, new(), []), CancellationToken.None);

        outcome.Bug.ShouldBeOfType<InvariantException>();
        outcome.Status.Message.ShouldContain("assertion failed: the term rises with the primary");
        outcome.Events.ShouldContain(happened => happened.Reason == VolumeEvent.AssertionFailed);
    }

    private static Func<IEnumerable<VolumeAction>, IEnumerable<VolumeAction>> WithRecord(Func<VolumeRecord, VolumeRecord> change) =>
        actions => actions.Select(a => a is VolumeAction.ReplaceRecord replace ? replace with { Next = change(replace.Next) } : a);

    private static string BrokenRule(VolumeInput input, Func<IEnumerable<VolumeAction>, IEnumerable<VolumeAction>> plant)
    {
        VolumePlan legal = VolumePlanner.Plan(input);
        ActionRules.Check(input, legal);
        return Broken(input, [.. plant(legal.Actions)]);
    }

    private static string Broken(VolumeInput input, params VolumeAction[] actions) =>
        Should.Throw<InvariantException>(() => ActionRules.Check(input, VolumePlanner.Plan(input) with { Actions = actions })).Message;
}
