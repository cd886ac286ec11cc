using Colo.Contracts;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>Invariants 1 and 8: checks every change of the volume record.</summary>
internal sealed class RecordRules(Action<ViolationException> violated, Action<VolumeRecord, string> inSync, SimWorld world)
{
    /// <summary>The last record of the term before the current one.</summary>
    private VolumeRecord? ofFormerTerm;

    /// <param name="before">The record that the product wrote last.</param>
    /// <param name="replaced">The stored record. After a fault it may be missing or outdated.</param>
    /// <param name="now">The new record.</param>
    /// <param name="trustsSwap">A person has swapped the roles in the record, and the writer has never seen the real ones.</param>
    /// <param name="isUninformed">The writer is a control plane that has never seen <paramref name="before"/>.</param>
    public void Changed(VolumeRecord? before, VolumeRecord? replaced, VolumeRecord now, bool trustsSwap, bool isUninformed)
    {
        bool isAccepted = before is not null && world.Forced.IsAccepted(before, replaced, now);
        world.Forced.Changes(before, replaced, now);
        world.Verifies.Changes(before, now);
        if (before is null)
        {
            return;
        }

        if (replaced?.Term != before.Term && now.Term == ofFormerTerm?.Term && IsUnused(before.Term))
        {
            // Only the lost or overwritten record had that term, so the former one continues.
            world.Coverage.Count("case:an unused term is lost with the record");
            before = ofFormerTerm;
        }

        if (now.Term > before.Term)
        {
            ofFormerTerm = before;
            world.Coverage.Count(Faults.SingleLoss.TermRises);
        }

        bool isSwapped = replaced?.Revision == before.Revision && replaced.Primary != before.Primary;
        if (now.Term < before.Term)
        {
            violated(new("1 terms never go back", $"{before} became {now}"));
        }
        else if (now.Term == before.Term && now.Primary != before.Primary)
        {
            violated(new("1 one primary per term", $"{before} became {now}"));
        }
        else if (now.Term > before.Term && !before.IsInSync(now.Primary)
            && !isAccepted && !((trustsSwap || isSwapped) && now.Primary == before.Primary))
        {
            violated(new("8 only an InSync secondary is promoted", $"{before} became {now}"));
        }

        if (now.Term > before.Term && replaced == before
            && now.Candidates.Any(node => node != before.Primary && (!before.IsInSync(node) || now.RollbackTerm == now.Term)))
        {
            violated(new("8 a takeover adds no copy in sync, and keeps none if it discards writes", $"{before} became {now}"));
        }

        // The guest often overwrites the lost sectors before it reads them.
        if (world.Profile.HasSingleLoss && now.Term == before.Term && world.Machine(now.Primary).Lineage is { Record.MayMissWrites: true }
            && before.SecondaryState == SecondaryState.InSync && now.SecondaryState != SecondaryState.InSync)
        {
            violated(new("14 the only complete copy is kept", $"{now.Primary} may lack writes, but {before} became {now}"));
        }

        // A primary that never got the answer to its Stale still holds I/O. A rebuild only returns to the record from before that.
        bool undoesUnseenStale = replaced is null && world.Machine(now.Primary).SuspendedAt is not null;

        // A primary that was reverted together with the record cannot know that this is outdated.
        // A control plane that never saw the real record cannot know of an edit.
        bool isMisled = world.Machine(now.Primary).IsReverted || (isUninformed && replaced?.Revision == before.Revision);
        VolumeRecord known = isMisled ? replaced ?? before : before;
        foreach (string node in now.Term == before.Term && !undoesUnseenStale ? now.Candidates.Except(known.Candidates) : [])
        {
            inSync(now, node);
            world.Coverage.Count(now.Candidates.Count > 1 ? Faults.PeerSteps.InSync : "case:a partner is in sync");
        }

        if (now.Term == before.Term && now.Candidates.Count > 0 && before.Candidates.Any(n => now.StateOf(n) == SecondaryState.Stale))
        {
            world.Coverage.Count(Faults.PeerSteps.Left);
        }

        CheckMove(before, now);
    }

    private void CheckMove(VolumeRecord before, VolumeRecord now)
    {
        bool removesCandidate = before.Candidates.Any(node => node != now.Primary && !now.ReplicatesTo(node));
        int fewest = removesCandidate ? world.Profile.Copies - 1 : Math.Min(1, before.Candidates.Count);
        if (world.Profile.HasOnlyMoves && now.Candidates.Count < fewest)
        {
            violated(new("9 a move drops no copy", $"{before} became {now}"));
        }
        else if (removesCandidate && now.IsInSync(before.NextSecondary))
        {
            world.Coverage.Count(Faults.Evacuations.Swapped);
        }
    }

    private bool IsUnused(long term) =>
        world.Promotions.Term < term && world.Machines.All(m => m.State is not { } state || state.HighestTerm < term);
}
