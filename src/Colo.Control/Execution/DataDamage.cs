using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Shows the copies' checksums in a volume's status. No planner reads them, so damage holds up neither a failover nor a drain.
/// </summary>
public static class DataDamage
{
    /// <summary>Keeps the message within the 1 KiB of an Event.</summary>
    private const int MaxNamedRanges = 4;

    /// <summary>Adds the checksums of each replica and the condition DataDamaged.</summary>
    /// <param name="before">The last published status. An outage of an agent must not hide its damage.</param>
    public static ReplicatedVolumeStatus AddTo(ReplicatedVolumeStatus status, VolumeObservation seen, ReplicatedVolumeStatus? before)
    {
        status = status with
        {
            Replicas = [.. status.Replicas.Select(replica => replica with { Checksums = ChecksumsOf(replica, seen, before) })],
        };
        VolumeCondition condition = ConditionOf(status);
        return status with
        {
            Conditions = [.. status.Conditions, condition],
            Message = condition.Reason == ConditionReason.NoGoodCopy && status.Phase is VolumePhase.Protected or VolumePhase.SingleCopy
                ? $"{status.Message}. Some blocks are damaged and cannot be read"
                : status.Message,
        };
    }

    /// <summary>The condition DataDamaged, if it is True.</summary>
    public static VolumeCondition? In(ReplicatedVolumeStatus? status) =>
        status?.Conditions.FirstOrDefault(c => c is { Type: ConditionType.DataDamaged, Status: "True" });

    public static bool FailsReads(ReplicatedVolumeStatus? status) => In(status)?.Reason == ConditionReason.NoGoodCopy;

    public static IEnumerable<VolumeEvent> EventsBetween(ReplicatedVolumeStatus before, ReplicatedVolumeStatus now)
    {
        if (In(now) is { Reason: ConditionReason.NoGoodCopy } damage && damage.Message != In(before)?.Message)
        {
            yield return new(VolumeEvent.DataDamaged, damage.Message, IsWarning: true);
        }

        foreach (ReplicaStatus replica in now.Replicas)
        {
            if (replica.Checksums?.RepairedBlocks is { } count && count > ChecksumsOn(replica.Node, before)?.RepairedBlocks)
            {
                yield return new(
                    VolumeEvent.BlocksRepaired, $"damaged blocks that were repaired on {replica.Node} so far: {count}", IsWarning: true);
            }
        }
    }

    private static ChecksumStatus? ChecksumsOn(string node, ReplicatedVolumeStatus? status) =>
        status?.Replicas.FirstOrDefault(replica => replica.Node == node)?.Checksums;

    private static ChecksumStatus? ChecksumsOf(ReplicaStatus replica, VolumeObservation seen, ReplicatedVolumeStatus? before) =>
        seen.StatusOf(replica.Node) switch
        {
            { Checksums: { } report, SizeBytes: var sizeBytes } => new()
            {
                CoveredPercent = report.CoveredPercentOf(sizeBytes),
                DamagedBytes = report.DamagedBytes,
                Damaged = report.Damaged.Count == 0
                    ? null
                    : [.. report.Damaged.Select(range => RangeOf(range.OffsetBytes, range.OffsetBytes + range.LengthBytes))],
                RepairedBlocks = report.RepairedBlocks,
            },
            null => replica.Online ? null : ChecksumsOn(replica.Node, before),
            { Opening: true } or { State: ReplicaState.Absent or ReplicaState.WaitingArbiter }
                or { State: ReplicaState.Faulted or ReplicaState.Fenced } => ChecksumsOn(replica.Node, before),

            // An outdated agent keeps no checksums.
            _ => new(),
        };

    /// <summary>A former replica does not count, because nothing reads it.</summary>
    private static VolumeCondition ConditionOf(ReplicatedVolumeStatus status)
    {
        SecondaryCopy[] secondaries = [new(status.CurrentSecondary, status.SecondaryState), .. status.OtherSecondaries ?? []];
        string[] nodes = [status.CurrentPrimary, .. secondaries.Select(copy => copy.Node)];
        ChecksumStatus[] copies = [.. nodes.Select(node => ChecksumsOn(node, status) ?? new())];
        bool isInSync = status.SecondaryState == SecondaryState.InSync;
        DamagedRange[] lost = copies.Skip(1).Where((_, index) => secondaries[index].State == SecondaryState.InSync)
            .Aggregate((DamagedRange[])[.. copies[0].Damaged ?? []], Overlap);
        if (lost.Length > 0)
        {
            string resync = !isInSync && status.CurrentSecondary.Length > 0
                ? $" The resync of {status.CurrentSecondary} repairs the blocks that it still has."
                : "";
            return Condition(
                ConditionReason.NoGoodCopy,
                $"reads of damaged blocks fail, because no good copy is in sync: {Names(lost, IsCut(copies[0]))}.{resync} "
                + "Overwrite the whole blocks of 4 KiB, restore the files that contain them, or restore a backup");
        }

        string[] damaged =
        [
            .. nodes.Zip(copies).Where(copy => copy.Second.DamagedBytes > 0)
                .Select(copy => $"{new ByteQuantity(copy.Second.DamagedBytes).ToDisplayString()} on {copy.First}"),
        ];
        return damaged.Length == 0
            ? Condition(ConditionReason.NoKnownDamage, "")
            : Condition(
                ConditionReason.OneCopyDamaged,
                $"blocks are damaged: {string.Join(", ", damaged)}. The other copy repairs them, at the latest in the next verify");
    }

    private static DamagedRange[] Overlap(DamagedRange[] left, ChecksumStatus right) =>
    [
        .. from one in left
           from other in right.Damaged ?? []
           let start = Math.Max(one.OffsetBytes, other.OffsetBytes)
           let end = Math.Min(one.OffsetBytes + one.LengthBytes, other.OffsetBytes + other.LengthBytes)
           where start < end
           select RangeOf(start, end),
    ];

    private static DamagedRange RangeOf(long start, long end) => new() { OffsetBytes = start, LengthBytes = end - start };

    private static bool IsCut(ChecksumStatus copy) => copy.Damaged?.Count >= ChecksumReport.MaxRanges;

    private static string Names(DamagedRange[] ranges, bool mayHaveMore) =>
        string.Join(", ", ranges.Take(MaxNamedRanges).Select(range => $"{range.LengthBytes} bytes at offset {range.OffsetBytes}"))
        + (ranges.Length > MaxNamedRanges ? ", and more" : mayHaveMore ? ", and possibly more" : "");

    private static VolumeCondition Condition(string reason, string message) => new()
    {
        Type = ConditionType.DataDamaged,
        Status = reason == ConditionReason.NoKnownDamage ? "False" : "True",
        Reason = reason,
        Message = message,
    };
}
