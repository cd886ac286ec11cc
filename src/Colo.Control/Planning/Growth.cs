using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Grows a volume whose primary serves. The record gets the new size, then the primary grows, then the secondary. The reopened primary
/// holds I/O until a secondary of its size is attached, so the copies stay in sync. If that takes too long, it degrades as usual.
/// </summary>
/// <param name="Actions">Empty if the growth must wait or is impossible.</param>
internal sealed record Growth(UnappliedSpec Progress, params VolumeAction[] Actions)
{
    /// <summary>A secondary that cannot grow must not prevent its own replacement or rebuild.</summary>
    public bool GoesBefore(VolumeState state) => state is VolumeState.Replacing or VolumeState.Rebuilding
        ? Actions.Any(a => a is VolumeAction.ReplaceRecord or VolumeAction.Grow { Role: not Role.Secondary })
        : Actions.Length > 0;

    /// <summary>Null if the primary and a reachable secondary have the wanted size.</summary>
    /// <param name="mayAct">False: the primary does not serve, or a change of primary has priority.</param>
    public static Growth? Of(VolumeInput input, VolumeRecord record, ObservedReplica primary, ObservedReplica? secondary, bool mayAct)
    {
        if (input.ReportedDiskSize is not { } reported)
        {
            return null;
        }

        ByteQuantity reached = new(Math.Max(input.DiskSize?.Bytes ?? 0, record.MinSizeBytes));
        ObservedReplica[] copies = secondary is { Answers: true, PoolFailingFor: null } ? [primary, secondary] : [primary];
        copies = [.. copies.Select(c => c with { MaxSizeBytes = input.MaxSizeOf(c) })];
        ObservedReplica[] smaller = [.. copies.Where(c => c.SizeBytes > 0 && c.SizeBytes < reached.Bytes)];
        mayAct &= primary.State is ReplicaState.Prepared or ReplicaState.Degraded or ReplicaState.Syncing or ReplicaState.Running;
        if (smaller.Length > 0)
        {
            return CatchUp(record, reached, smaller, mayAct);
        }

        ByteQuantity wanted = input.Spec.Size;
        ByteQuantity actual = new(Math.Max(reported.Bytes, reached.Bytes));
        if (wanted.Bytes <= actual.Bytes)
        {
            return wanted == actual
                ? null
                : Blocked(UnappliedSpec.CannotShrink, $"a disk cannot shrink: set spec.size to {actual} or more");
        }

        // A secondary in sync that the control plane cannot call would become Stale. So could one that is still repairing the primary.
        bool risksSync = record.SecondaryState == SecondaryState.InSync && !primary.DefersStale
            && (!record.Candidates.All(node => input.Observed(node).IsAvailable) || primary.ResyncRatio < 1);
        if (!mayAct || primary.Suspended || primary.CannotRepair || risksSync)
        {
            return Waits(wanted);
        }

        // A further secondary needs the room too. It grows when it is prepared for the reopened primary.
        IEnumerable<ObservedReplica> further = record.OtherSecondaries.Select(copy => input.Observed(copy.Node))
            .Where(copy => copy.IsAvailable).Select(copy => copy with { MaxSizeBytes = input.MaxSizeOf(copy) });
        return RecordIfRoom(record, wanted, [.. copies, .. further]);
    }

    /// <summary>Completes a growth that the record names, or that a copy shows although the record was rebuilt without it.</summary>
    private static Growth CatchUp(VolumeRecord record, ByteQuantity size, ObservedReplica[] smaller, bool mayAct)
    {
        if (!mayAct)
        {
            return Waits(size);
        }

        // A disk is sparse, so a recorded growth is completed even if the room has been taken since.
        if (record.MinSizeBytes != size.Bytes)
        {
            return RecordIfRoom(record, size, smaller);
        }

        // Any other secondary grows when it is prepared.
        return new(
            Running(size),
            [
                .. smaller.Where(c => c.Node == record.Primary || (c.IsSecondaryOf(record.Term) && c.State != ReplicaState.Faulted))
                    .Select(c => new VolumeAction.Grow(c.Node, record.Term, c.Role)),
            ]);
    }

    private static Growth RecordIfRoom(VolumeRecord record, ByteQuantity size, ObservedReplica[] copies) =>
        copies.FirstOrDefault(c => !(c.MaxSizeBytes >= size.Bytes)) switch
        {
            null => new(
                Running(size), new VolumeAction.ReplaceRecord(record, record with { MinSizeBytes = size.Bytes }, $"growing to {size}")),
            { MaxSizeBytes: { } maxBytes } unfit => Blocked(
                UnappliedSpec.CannotGrow,
                $"the disk cannot grow to {size}, because the pool on {unfit.Node} has room for {new ByteQuantity(maxBytes >> 20 << 20)}. "
                + "It keeps its size. Add space, or request a smaller size"),
            _ => Waits(size),
        };

    private static UnappliedSpec Running(ByteQuantity size) => new(UnappliedSpec.Growing, $"the disk is growing to {size}");

    private static Growth Waits(ByteQuantity size) =>
        Blocked(UnappliedSpec.Growing, $"the disk grows to {size} when its primary serves and no copy in sync is unreachable");

    private static Growth Blocked(string reason, string message) => new(new UnappliedSpec(reason, message));
}
