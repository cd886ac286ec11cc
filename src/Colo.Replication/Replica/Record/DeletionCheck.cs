using Colo.Contracts;
using static Colo.Replication.VolumeFaultException;

namespace Colo.Replication;

/// <summary>The replica's own check before it deletes data. It rejects, for example, a paused leader with an old record.</summary>
internal static class DeletionCheck
{
    /// <returns>The record, or null if the volume is being deleted.</returns>
    /// <exception cref="VolumeFaultException">The replica must not be deleted.</exception>
    public static async Task<VolumeRecord?> RequireAsync(
        DeleteRequest request,
        GuardedRecordStore records,
        ReplicaMetadata metadata,
        PrimaryRole? primary,
        string node,
        CancellationToken token)
    {
        if (metadata.Known is null)
        {
            return null;
        }

        string uid = request.Volume.Uid;
        Require(primary is not { IsFenced: false, GuestConnections: > 0 }, $"volume {uid} serves a guest on node {node}");
        if (request.VolumeDeleted)
        {
            // The caller may be a second control plane, which was restored from a backup of this one.
            Require(!await OrKeepAsync(records.IsVolumeWantedAsync(token)), $"{records.Location} is not being deleted");
            return null;
        }

        Require(primary is not { IsFenced: false }, $"node {node} serves volume {uid}. A primary is only deleted with its volume");
        VolumeRecord record = await OrKeepAsync(records.ReadAsync(token))
            ?? throw new VolumeFaultException(
                VolumeFaultKind.Unavailable, $"there is no record of volume {uid} at {records.Location}: its replica stays");
        StoredReplica known = metadata.Current;
        Require(
            request.RecordId.Length == 0 || known.RecordId.Length == 0 || request.RecordId == known.RecordId,
            $"volume {uid}: the call is about record {request.RecordId}, the replica belongs to record {known.RecordId}");
        Require(
            request.RecordRevision >= record.Revision && request.RecordRevision >= known.RecordRevision,
            $"volume {uid}: the call is based on revision {request.RecordRevision} of the record, "
                + $"which has revision {Math.Max(record.Revision, known.RecordRevision)} now");
        Require(
            record.Primary != node && !record.IsInSync(node),
            $"volume {uid}: the record says that node {node} holds every write");
        return record;
    }

    private static async Task<T> OrKeepAsync<T>(Task<T> read)
    {
        try
        {
            return await read;
        }
        catch (Exception e) when (e is IOException or InvalidDataException)
        {
            throw new VolumeFaultException(VolumeFaultKind.Unavailable, $"the record cannot be read, so the replica stays: {e.Message}", e);
        }
    }

    private static void Require(bool agrees, string reason) => RefuseIf(!agrees, $"not deleted: {reason}");
}
