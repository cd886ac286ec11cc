using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>
/// Invariants 9 and 10: a resync needs a common ancestor or a request for a full copy, and the ranges that it skips must be equal. The
/// ancestry is tracked independently of the product.
/// </summary>
internal sealed class AncestryChecks(SimWorld world)
{
    private const string Promise = "10 an unknown lineage is never resynced automatically";

    public static void Drawn(Machine machine, GenerationId id) => machine.Medium?.Generations.Add(id);

    /// <summary>The copies are equal now, so the secondary inherits the primary's ancestry.</summary>
    public static void Equal(Machine primary, Machine secondary)
    {
        secondary.Medium!.Generations.Clear();
        secondary.Medium.Generations.UnionWith(primary.Medium!.Generations);
    }

    /// <summary>Called when a primary announces an attach, before it copies anything.</summary>
    /// <param name="asked">Full if the lineages are not compared.</param>
    /// <param name="isRenamed">The attach has drawn the generation at which the resync starts. It claims no ancestor then.</param>
    public void Begins(Machine primary, Machine secondary, LineageAnnouncement announcement, AttachMode asked, bool isRenamed)
    {
        if (primary is not { Medium: { } source, Lineage: { } files } || secondary.Medium is not { } target)
        {
            return;
        }

        bool isFull =
            !announcement.IsEqual && Enumerable.Range(0, (int)files.GrainCount).All(g => files.IsMarked((long)g * LineageFiles.GrainBytes));
        world.Coverage.Count($"check:10 {(isFull ? "full" : announcement.IsEqual ? "as equal" : "by the map")}");
        if (asked != AttachMode.Full && target.Generations.Count > 0 && !target.Generations.Overlaps(source.Generations))
        {
            world.Violated(new(Promise, $"{secondary.Node} has no ancestor in common with {primary.Node}, which resyncs it"));
        }

        GenerationId from = announcement.IsEqual ? announcement.To : announcement.From;
        if (announcement.IsEqual && target.Generations.Overlaps([files.Record.Base, files.Record.UnchangedSince]))
        {
            // After a switchover or a restart. CheckMap compares the disks.
            target.Generations.UnionWith(source.Generations);
        }

        if (isFull || isRenamed)
        {
            // Even an incomplete copy descends from its source.
            target.Generations.UnionWith([from, .. source.Generations]);
        }

        if (!target.Generations.Contains(from) || !source.Generations.Contains(from))
        {
            world.Violated(new(Promise, $"{primary.Node} assumes that {secondary.Node} had generation {from}, but it never did"));
        }

        CheckMap(primary, secondary, files, announcement);
    }

    private void CheckMap(Machine primary, Machine secondary, LineageFiles files, LineageAnnouncement announcement)
    {
        if (!EqualCopies.AreComparable(world, primary, secondary))
        {
            return;
        }

        foreach (int sector in EqualCopies.Differing(
            world, primary, secondary, 0, primary.Medium!.Sectors, stable: false, since: long.MaxValue))
        {
            long at = (long)sector * Medium.SectorBytes;
            if (!files.IsMarked(at) && !files.Record.Suspects.Contains((int)(at / ActivityLog.MinExtentBytes)))
            {
                world.Violated(new(
                    Promise,
                    $"{primary.Node} resyncs {secondary.Node} from {announcement.From} to {announcement.To}"
                    + $"{(announcement.IsEqual ? " as equal" : "")}, and sector {sector} differs without a mark"));
                return;
            }
        }
    }
}
