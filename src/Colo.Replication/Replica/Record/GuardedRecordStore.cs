using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Protects a replica from a wrong record. The replica stores the record's ID and the highest revision that it has seen. A lower revision
/// (a restored old copy) or another ID throws <see cref="InvalidDataException"/>, so the replica waits until the operator has repaired the
/// record.
/// </summary>
public sealed class GuardedRecordStore(IVolumeRecordStore records, ReplicaMetadata metadata, string node) : IVolumeRecordStore
{
    public string Location => records.Location;

    public async Task<VolumeRecord?> ReadAsync(CancellationToken token) =>
        await records.ReadAsync(token) is { } record ? await CheckedAsync(record) : null;

    public Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token) => records.TryCreateAsync(first, token);

    public async Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token)
    {
        if (next.Initialized && !expected.Initialized && metadata.Known is { MayHoldData: false })
        {
            // Store this first, because the reply may be lost. A replica that may hold data is not deleted if its creation fails.
            await metadata.UpdateAsync(known => known with { MayHoldData = true });
        }

        if (next.SecondaryState == SecondaryState.Stale && expected.SecondaryState != SecondaryState.Stale)
        {
            // A primary may mark its secondary as stale only if its own disk is writable. While this disk hangs or fails, the record stays
            // unchanged, so that the secondary can take over.
            if (!await metadata.IsWritableAsync())
            {
                return await ReadAsync(token) is { } latest && latest != expected
                    ? new RecordChange(Done: false, latest)
                    : throw new IOException("this node's disk is not writable, so the other copy stays in sync");
            }
        }

        RecordChange change = await records.TryReplaceAsync(expected, next, token);
        if (change.Done)
        {
            await metadata.EndConsentAsync();
        }

        return change.Current is { } current ? change with { Current = await CheckedAsync(current) } : change;
    }

    public Task DeleteAsync(CancellationToken token) => records.DeleteAsync(token);

    public Task<bool> IsVolumeWantedAsync(CancellationToken token) => records.IsVolumeWantedAsync(token);

    public async Task StoreRevisionAsync(VolumeRecord? record)
    {
        if (record is null || metadata.Known is not { } known || AfterReading(known, record) == known)
        {
            return;
        }

        // A full or hung pool does not make the record invalid. The next read tries again.
        _ = await metadata.TryUpdateAsync(k => AfterReading(k, record));
    }

    private StoredReplica AfterReading(StoredReplica known, VolumeRecord record) => InRoundOf(known, record) with
    {
        RecordId = IdOf(known, record),
        RecordRevision = Math.Max(known.RecordRevision, record.Revision),
        Fill = known.FillRound > (record.Fill?.Round ?? 0) ? known.Fill : FillOf(InRoundOf(known, record), record),
        AcceptedContent = known.IsAcceptedByUser ? known.AcceptedContent ?? record.Content : known.AcceptedContent,
    };

    /// <summary>A copy that has missed a whole revert is outdated, but it is not partly reverted.</summary>
    private static StoredReplica InRoundOf(StoredReplica known, VolumeRecord record) => record.Fill?.Round > known.FillRound
        ? known with
        {
            Fill = record.AwaitsFill ? FillState.Pending : known.Fill,
            FillRound = record.Fill.Round,
            FillRevert = record.Fill.Revert,
        }
        : known;

    private FillState FillOf(StoredReplica known, VolumeRecord record)
    {
        bool isPrimary = record.Term == known.Spec.Term && record.Primary == node;
        bool isSecondary = record.Term == known.Spec.Term && record.ReplicatesTo(node);
        bool isInSync = record.IsInSync(node);
        if (record.AwaitsFill)
        {
            // The state of an early release has no fill. An outdated secondary is about to be overwritten with a disk that is not filled.
            return known.Fill == FillState.Unspecified || (isSecondary && !isInSync) ? FillState.Pending : known.Fill;
        }

        // A former primary, and an outdated or replaced secondary, may hold only a part of the fill.
        return record.Fill is not null && (isPrimary || (isSecondary && isInSync)) ? FillState.Complete : known.Fill;
    }

    /// <summary>The record of an early release has no ID until the control plane adds one.</summary>
    private static string IdOf(StoredReplica known, VolumeRecord record) => record.RecordId.Length > 0 ? record.RecordId : known.RecordId;

    private async Task<VolumeRecord> CheckedAsync(VolumeRecord record)
    {
        if (metadata.Known is { } known)
        {
            if (known.RecordId != IdOf(known, record) && known.RecordId.Length > 0)
            {
                throw new InvalidDataException(
                    $"{Location} holds record {record.RecordId}. This replica belongs to record {known.RecordId}");
            }

            // A record that was rebuilt without this node may have a lower revision. Its term must still fence a former primary.
            bool isReplaced = known.Spec.Role == Role.Primary && record.Term > known.HighestTerm && record.Primary != node;
            if (record.Revision < known.RecordRevision && !isReplaced)
            {
                throw new InvalidDataException(
                    $"{Location} holds revision {record.Revision} of the record. This node has seen revision {known.RecordRevision}: "
                        + "an old copy was restored");
            }
        }

        await StoreRevisionAsync(record);
        return record;
    }
}
