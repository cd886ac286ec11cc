using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;

namespace Colo.Operator.Backups;

/// <summary>The snapshots whose backups go at once, because a schedule has expired them. Thread-safe.</summary>
/// <remarks>
/// A tenant could write a mark on the object, so this is kept in memory. After a restart, such a backup stays like a deleted one.
/// </remarks>
internal sealed class ScheduledExpiries(TimeProvider time)
{
    /// <summary>A later deletion is not the schedule's. Its own has failed, or a class has retained the snapshot.</summary>
    private static readonly TimeSpan MaxDelay = TimeSpan.FromMinutes(5);

    private static readonly TimeSpan Lifetime = TimeSpan.FromDays(1);

    private readonly ConcurrentDictionary<string, DateTimeOffset> byUid = new(StringComparer.Ordinal);

    /// <summary>Call it just before the deletion.</summary>
    public void Add(IEnumerable<Resource<ReplicatedVolumeSnapshot>> snapshots)
    {
        DateTimeOffset now = time.GetUtcNow();
        byUid.RemoveWhere(entry => (now - entry.Value).Duration() > Lifetime);
        foreach (Resource<ReplicatedVolumeSnapshot> snapshot in snapshots.Where(snapshot => !snapshot.IsBeingDeleted))
        {
            byUid[snapshot.Uid] = now;
        }
    }

    public bool Includes(Resource<ReplicatedVolumeSnapshot> deleted) =>
        byUid.TryGetValue(deleted.Uid, out DateTimeOffset expired) && deleted.Value.Metadata.DeletionTimestamp <= expired + MaxDelay;
}
