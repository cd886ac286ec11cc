using Colo.Contracts;
using static Colo.Replication.VolumeFaultException;

namespace Colo.Replication;

/// <summary>
/// Checks a role and term against the record, for Prepare and promotion. Adoption needs no check, because a primary reads the record itself
/// and holds I/O until then.
/// </summary>
public static class RecordCheck
{
    /// <returns>The record. Null for the secondary of a QEMU primary without one.</returns>
    /// <exception cref="VolumeFaultException">The record does not allow this role in this term.</exception>
    public static async Task<VolumeRecord?> RequireAsync(IVolumeRecordStore records, ReplicaSpec spec, string node, CancellationToken token)
    {
        VolumeRecord? record = await ReadAsync(records, token);
        if (record is null)
        {
            // The secondary of a QEMU primary needs no record. It cannot be promoted without one.
            RefuseIf(
                spec.Role == Role.Primary || spec.PlainExportName.Length == 0,
                $"there is no record of volume {spec.Uid} at {records.Location}: create it first");
            return null;
        }

        if (record.Term != spec.Term)
        {
            throw new VolumeFaultException(
                record.Term > spec.Term ? VolumeFaultKind.StaleTerm : VolumeFaultKind.Precondition,
                $"term {spec.Term} of volume {spec.Uid}: the record has term {record.Term}");
        }

        bool isPrimary = record.Primary == node;
        RefuseIf(
            isPrimary != (spec.Role == Role.Primary),
            $"node {node} cannot be {spec.Role}: the record names {record.Primary} primary of term {record.Term}");

        // The call may be meant for a node that had this address before.
        RefuseIf(
            !isPrimary && record.Secondary.Length > 0 && !record.ReplicatesTo(node),
            $"node {node} cannot be Secondary: the record names {record.Secondary}");
        return record;
    }

    /// <summary>A primary reconnects to its stored peer after a restart. A late call must not replace it with a former one.</summary>
    public static void RequireSecondary(VolumeRecord? record, PeerSpec? peer)
    {
        if (record is { Secondary.Length: > 0 } && peer is not null && !record.ReplicatesTo(peer.Node))
        {
            throw new VolumeFaultException(
                VolumeFaultKind.Precondition, $"the record names {record.Secondary} as the secondary, not {peer.Node}");
        }
    }

    public static async Task<VolumeRecord?> ReadAsync(IVolumeRecordStore records, CancellationToken token)
    {
        try
        {
            return await records.ReadAsync(token);
        }
        catch (Exception e) when (e is IOException or InvalidDataException)
        {
            throw new VolumeFaultException(VolumeFaultKind.Unavailable, $"the record is unavailable: {e.Message}", e);
        }
    }
}
