using Colo.Contracts;
using Colo.Control;

namespace Colo.Simulation.Mutants;

/// <summary>A bug of the planner. It changes each plan before the reconciler executes it.</summary>
internal sealed class PlanBug(Func<IReadOnlyList<VolumeAction>, VolumeRecord?, IEnumerable<VolumeAction>> plant) : Mutant
{
    public static PlanBug Without(Func<VolumeAction, bool> isOmitted) => new((actions, _) => actions.Where(action => !isOmitted(action)));

    public static PlanBug InEach(Func<VolumeAction, VolumeAction> change) => new((actions, _) => actions.Select(change));

    /// <param name="change">Gets the former and the next record of a takeover.</param>
    public static PlanBug InTakeover(Func<VolumeRecord, VolumeRecord, VolumeRecord> change) => InEach(action =>
        action is VolumeAction.ReplaceRecord replace && replace.Next.Term == replace.Expected.Term + 1
            ? replace with { Next = change(replace.Expected, replace.Next) }
            : action);

    public static PlanBug PromotesFirst() => new((actions, _) =>
        actions.Any(action => action is VolumeAction.Promote) ? actions.OrderBy(action => action is VolumeAction.ReplaceRecord) : actions);

    /// <summary>The operator does not wait for the primary to record the end of a resync.</summary>
    public static PlanBug WritesInSync() => new((actions, record) => actions is [] && record is { SecondaryState: SecondaryState.Syncing }
        ? [new VolumeAction.ReplaceRecord(record, record with { SecondaryState = SecondaryState.InSync }, "planted")]
        : actions);

    public override VolumePlan Change(VolumePlan plan, VolumeRecord? record) => plan with { Actions = [.. plant(plan.Actions, record)] };
}
