using Colo.Contracts;

namespace Colo.Control;

/// <summary>The condition CopiesDiffered. The copies store its facts, so it lasts until a user chooses.</summary>
internal static class SavedDifferences
{
    private const int BlockBytes = 4096;

    /// <summary>Null if nothing differs. While the primary does not report, the former condition stays.</summary>
    public static VolumeCondition? Condition(VolumeInput input, VolumeStatus? primary, params IEnumerable<VolumeStatus?> secondaries)
    {
        SavedBlockReport saved = secondaries.Prepend(primary).Select(copy => copy?.SavedBlocks)
            .MaxBy(report => report?.Blocks ?? 0) ?? new();
        long unsavedBytes = primary?.Verify?.UnsavedBytes ?? 0;
        if (saved.Blocks == 0 && unsavedBytes == 0)
        {
            return primary?.SavedBlocks is null ? input.DifferedBefore : null;
        }

        string?[] parts =
        [
            saved.Blocks == 0 ? null : Describe(saved, input.VerifyCommand),
            unsavedBytes == 0 ? null : $"{Size(unsavedBytes)} still differ, because the last verify could not save them",
        ];
        return new()
        {
            Type = ConditionType.CopiesDiffered,
            Status = "True",
            Reason = saved.Blocks > 0 ? ConditionReason.BlocksSaved : ConditionReason.BlocksNotSaved,
            Message = string.Join(". ", parts.OfType<string>()),
        };
    }

    private static string Describe(SavedBlockReport saved, string command) =>
        $"the copies differed in {Size(Math.Max(0, saved.Blocks - (long)saved.SnapshotBlocks) * BlockBytes)} of the disk"
        + (saved.SnapshotBlocks > 0 ? $" and {Size((long)saved.SnapshotBlocks * BlockBytes)} of snapshots" : "")
        + $" (offset+length: {string.Join(", ", saved.Ranges.Take(16).Select(range => $"{range.OffsetBytes}+{range.LengthBytes}"))}"
        + (saved.MoreRanges > 0 ? $", and {saved.MoreRanges} more" : "")
        + $"). Both versions are saved, and the disk has the primary's. Choose one with `{command} --keep primary` or `--keep other`";

    private static string Size(long bytes) => new ByteQuantity(Math.Max(0, bytes)).ToDisplayString();
}
