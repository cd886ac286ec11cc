using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Stores the volume record, which decides who may write. Kubernetes, a file or the simulator backs it. It relies on compare-and-swap only,
/// never on clocks.
/// </summary>
/// <remarks>If the store is unavailable, calls return no record and do not throw. An update may still have been applied.</remarks>
public interface IArbiter
{
    /// <summary>A linearizable read: the record is never older than a completed update. Null if there is no answer.</summary>
    ValueTask<VolumeRecord?> ReadAsync(VolumeUid volume, CancellationToken token);

    /// <summary>Replaces the record if it still has the revision of <paramref name="expected"/>.</summary>
    ValueTask<RecordChange> TryUpdateAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token);
}
