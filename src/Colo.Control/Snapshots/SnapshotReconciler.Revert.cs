using Colo.Contracts;

namespace Colo.Control;

public sealed partial class SnapshotReconciler
{
    /// <exception cref="SnapshotException">The volume must not be reverted.</exception>
    public static void RequireUnused(VolumeUse use)
    {
        if (use.AgainstRevert is { } reason)
        {
            throw new SnapshotException(SnapshotRefusal.InUse, reason);
        }
    }

    /// <summary>
    /// Replaces a revert that has not ended by one to the former content. A pod may wait for the volume, but cannot have opened it.
    /// </summary>
    /// <param name="formerId">The snapshot that was taken before <paramref name="round"/> began.</param>
    /// <exception cref="SnapshotException">The record was not changed, or that is unknown.</exception>
    public async Task UndoRevertAsync(long round, string formerId, CancellationToken token)
    {
        VolumeFill back = VolumeFill.Reverting(formerId, round + 1);
        if (await UseRecordAsync(records.ReadAsync(token)) is { AwaitsRevert: true } record && record.Fill!.Round == round
            && !(await UseRecordAsync(records.TryReplaceAsync(record, record with { Fill = back }, token))).Done)
        {
            throw new SnapshotException(SnapshotRefusal.RecordChanged, "the volume's record has changed. Try again");
        }
    }
}
