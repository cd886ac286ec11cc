using Colo.Contracts;
using static Colo.Blocks.Invariant;

namespace Colo.Control;

/// <summary>What must hold before a snapshot is removed or fetched. The reconciler checks a whole plan before its first action.</summary>
internal static class SnapshotActionRules
{
    public static void Check(SnapshotInput input, IReadOnlyList<SnapshotAction> actions)
    {
        SnapshotAction.Fetch[] fetches = [.. actions.OfType<SnapshotAction.Fetch>()];
        foreach (SnapshotAction.Remove remove in actions.OfType<SnapshotAction.Remove>())
        {
            // A faulty agent may list an ID twice. No rule can tell which of its reports is meant.
            if (input.CopyOn(remove.Node) is { } copy && copy.Reports.Where(r => r.Snapshot.Id == remove.Id).ToList() is [var report])
            {
                Assert(report.Stage != SnapshotStage.Cutting || remove.OnlyIfCutting, "a cut that completes meanwhile is not removed");
                Assert(!report.Snapshot.IsTemporary || fetches.Length == 0, "a temporary snapshot stays while a fetch may need it");
                CheckRemoval(input, copy, report);
            }
        }

        foreach (SnapshotAction.Fetch fetch in fetches)
        {
            Assert(input.HasEveryWrite(fetch.Node), "only the primary and a secondary in sync fetch a snapshot");
            SnapshotCopy target = input.CopyOn(fetch.Node)!;
            Assert(!target.HoldsUndamaged(fetch.Snapshot.Id), "a fetch never overwrites an undamaged snapshot");
            Assert(input.IsKept(fetch.Snapshot), "a fetch never brings back a deleted snapshot");
            Assert(
                fetch.CommonId.Length == 0 || (target.Find(fetch.CommonId) is not null && fetch.Source.Find(fetch.CommonId) is not null),
                "a fetch reads only the differences from a snapshot that both copies have");
        }
    }

    private static void CheckRemoval(SnapshotInput input, SnapshotCopy copy, SnapshotReport report)
    {
        if (report is not { Stage: SnapshotStage.Complete, Snapshot: { IsTemporary: false } snapshot })
        {
            return;
        }

        if (copy.Node == input.Record.Primary || input.Record.ReplicatesTo(copy.Node))
        {
            Assert(!input.IsRecorded(snapshot.Id), "a current copy keeps each snapshot that an object or a revert names");
            Assert(!input.IsOrphan(snapshot), "a current copy keeps a snapshot without an object");
        }
        else if (input.IsKept(snapshot))
        {
            SnapshotCopy?[] current = [.. input.CurrentNodes.Select(input.CopyOn)];
            Assert(current.All(other => other?.Find(snapshot.Id) is not null), "a former copy keeps a snapshot until the others have it");
            Assert(!current.Any(other => other!.MayGainFrom(copy, snapshot.Id)), "a former copy keeps a snapshot that may repair another");
        }
    }
}
