using Colo.Contracts;

namespace Colo.Control;

internal abstract record SnapshotAction
{
    public sealed record Remove(string Node, string Id, bool OnlyIfCutting) : SnapshotAction;

    /// <param name="CommonId">Empty if the two copies have no snapshot in common.</param>
    public sealed record Fetch(string Node, SnapshotIdentity Snapshot, SnapshotCopy Source, string CommonId) : SnapshotAction;

    /// <summary>Gives a copy the definition of the snapshot's VM, from another copy or else from the object.</summary>
    public sealed record CopyDefinition(string Node, string Id) : SnapshotAction;

    /// <summary>A fetch stores its differences from a newer snapshot. If both copies have that one, it reads only those.</summary>
    public sealed record CutTemporary : SnapshotAction;
}

/// <summary>Gives all copies of a volume every snapshot, and removes the layers that are not needed. A pure function.</summary>
internal static class SnapshotPlanner
{
    /// <summary>Call this only while no snapshot of the volume is being taken. It removes unfinished attempts.</summary>
    public static IReadOnlyList<SnapshotAction> Plan(SnapshotInput input)
    {
        SnapshotAction[] steps = [.. input.CurrentNodes.Select(node => NextFetch(input, node)).OfType<SnapshotAction>()];
        SnapshotAction[] fetches = [.. steps.OfType<SnapshotAction.Fetch>()];
        IEnumerable<SnapshotAction> removals =
            from copy in input.Copies
            from report in copy.Reports
            where report.Stage != SnapshotStage.Removing
            where report.Snapshot.IsTemporary ? fetches.Length == 0 : IsUnneeded(input, copy, report)
            select new SnapshotAction.Remove(copy.Node, report.Snapshot.Id, report.Stage == SnapshotStage.Cutting);
        IEnumerable<SnapshotAction> definitions =
            from copy in input.Copies
            where !copy.IsOutdated && input.CurrentNodes.Contains(copy.Node, StringComparer.Ordinal)
            from report in copy.Complete
            let id = report.Snapshot.Id
            where !report.HasVmDefinition && input.IsKept(report.Snapshot)
            where input.DefinitionNodesOf(id).Count > 0 || input.DefinitionInObjectOf(id) is not null
            select new SnapshotAction.CopyDefinition(copy.Node, id);
        return [.. removals, .. definitions, .. fetches.Length > 0 ? fetches : steps.Take(1)];
    }

    public static VolumeSnapshots Describe(SnapshotInput input)
    {
        ObservedSnapshot[] all =
        [
            .. input.Copies.SelectMany(copy => copy.Complete).Where(report => !report.Snapshot.IsTemporary)
                .GroupBy(report => report.Snapshot.Id, StringComparer.Ordinal)
                .Select(reports => Observe(input, reports.First().Snapshot, reports.Max(report => report.UsedBytes)))
                .OrderBy(snapshot => snapshot.Identity.Order),
        ];
        string[] silent = [.. input.CurrentNodes.Where(node => input.CopyOn(node) is null)];
        SnapshotReport[] reports = [.. input.Copies.SelectMany(copy => copy.Reports)];
        SnapshotIdentity[] held =
            [.. reports.Where(r => r.Stage != SnapshotStage.Removing).Select(r => r.Snapshot).Where(s => !IsAlsoWanted(input, s))];
        return new()
        {
            All = all,
            Orphans = [.. all.Where(snapshot => input.IsOrphan(snapshot.Identity))],
            SilentNodes = silent,
            RemovedOwners =
            [
                .. from wanted in input.Objects
                   where wanted.IsDeleted && silent.Length == 0 && !held.Any(snapshot => SnapshotInput.BelongsTo(snapshot, wanted))
                   select wanted.Owner,
            ],
            Failures =
            [
                .. from copy in input.Copies
                   from report in copy.Reports
                   where report.Failure.Length > 0
                   select $"snapshot {report.Snapshot.Id} on {copy.Node}: {ReportCheck.Cut(ExportTicket.RemoveFrom(report.Failure))}",
            ],

            // A fetch that can continue is planned again, which counts as busy. Any other may wait for a long time.
            IsBusy = reports.Any(report => report.Stage is not (SnapshotStage.Complete or SnapshotStage.Fetching)),
        };
    }

    private static bool IsAlsoWanted(SnapshotInput input, SnapshotIdentity snapshot) =>
        input.Objects.Any(wanted => wanted.Id == snapshot.Id && !wanted.IsDeleted);

    private static string? LossOf(SnapshotInput input, string id) => input.UnreadableRangesOf(id) is [_, ..] lost
        ? $"no copy can read {UnreadableBlocks.Name(lost.Select(range => (range.OffsetBytes, range.LengthBytes)))}. "
            + UnreadableBlocks.Remedy
        : null;

    private static ObservedSnapshot Observe(SnapshotInput input, SnapshotIdentity snapshot, long usedBytes) =>
        new(snapshot, usedBytes, input.LocationsOf(snapshot.Id))
        {
            Loss = LossOf(input, snapshot.Id),
            HasUndamagedCopy = input.Copies.Any(copy => copy.HoldsUndamaged(snapshot.Id)),
            Unprotected = LossOf(input, snapshot.Id)
                ?? input.CurrentNodes.Select(node => LackOn(input, node, snapshot.Id)).FirstOrDefault(lack => lack is not null),
            GoodCopies = input.CurrentNodes.Count(node => LackOn(input, node, snapshot.Id) is null),
            DefinitionNodes = input.DefinitionNodesOf(snapshot.Id),
        };

    private static string? LackOn(SnapshotInput input, string node, string id) =>
        input.CopyOn(node) is not { } copy ? $"{node} does not report its snapshots"
        : copy.Find(id) is not { } report ? $"{node} does not have it yet"
        : report.Damaged ? $"it is damaged on {node}"
        : !copy.IsOutdated && LacksDefinition(input, copy, id) ? $"{node} does not have the definition of its VM yet"
        : null;

    /// <summary>The loss of the other copies would lose the definition of the snapshot's VM.</summary>
    private static bool LacksDefinition(SnapshotInput input, SnapshotCopy copy, string id) =>
        !copy.HasDefinition(id) && input.DefinitionNodesOf(id).Count > 0 && input.DefinitionInObjectOf(id) is null;

    /// <summary>The volume's planner deletes a former copy only when it has no snapshot left.</summary>
    private static bool IsUnneeded(SnapshotInput input, SnapshotCopy copy, SnapshotReport report)
    {
        bool isNeedlessFetch = report.Stage == SnapshotStage.Fetching && !input.IsKept(report.Snapshot);
        if (report.Stage == SnapshotStage.Cutting || isNeedlessFetch || input.IsGivenUp(report.Snapshot))
        {
            return true;
        }

        bool isFormer = copy.Node != input.Record.Primary && !input.Record.ReplicatesTo(copy.Node);
        return isFormer && input.CurrentNodes.Select(input.CopyOn).All(current => current is not null && IsEnough(current));

        bool IsEnough(SnapshotCopy current) => !input.IsKept(report.Snapshot)
            || (current.Find(report.Snapshot.Id) is not null && !current.MayGainFrom(copy, report.Snapshot.Id)
                && !LacksDefinition(input, current, report.Snapshot.Id));
    }

    /// <summary>The newest comes first, so that each later fetch has a close neighbour. A repeated call changes nothing.</summary>
    private static SnapshotAction? NextFetch(SnapshotInput input, string node)
    {
        if (input.CopyOn(node) is not { } target || !input.HasEveryWrite(node))
        {
            return null;
        }

        SnapshotIdentity? missing = input.Copies
            .SelectMany(copy => copy.Complete.Select(report => report.Snapshot).Where(snapshot => target.CanFetchFrom(copy, snapshot.Id)))
            .Where(input.IsKept).MaxBy(snapshot => snapshot.Order);
        if (missing is null)
        {
            return null;
        }

        SnapshotCopy source = input.HoldersOf(missing.Id).First(copy => target.CanFetchFrom(copy, missing.Id));
        SnapshotIdentity[] own = [.. target.Complete.Select(report => report.Snapshot).OrderBy(snapshot => snapshot.Order)];
        SnapshotIdentity[] common = [.. own.Where(snapshot => source.Find(snapshot.Id) is not null)];
        bool canCutBoth = input.HasEveryWrite(source.Node);
        bool hasNeighbour = target.Find(missing.Id) is not null || (canCutBoth ? common : own).Any(other => other.IsNewerThan(missing));
        SnapshotIdentity? nearest = common.FirstOrDefault(other => other.IsNewerThan(missing)) ?? common.LastOrDefault();
        return hasNeighbour ? new SnapshotAction.Fetch(node, missing, source, nearest?.Id ?? "") : new SnapshotAction.CutTemporary();
    }
}
