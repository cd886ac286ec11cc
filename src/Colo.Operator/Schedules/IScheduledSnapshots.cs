using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Operator.Schedules;

/// <summary>The snapshots of one schedule during one reconcile.</summary>
internal interface IScheduledSnapshots
{
    /// <summary>One of the snapshots that <see cref="ListAsync"/> has left out, or null.</summary>
    UnreadableObject? Unknown { get; }

    /// <summary>Reads from the API server, because a deletion must not count on a snapshot that is gone.</summary>
    Task<List<ScheduledSnapshot>> ListAsync(CancellationToken token);

    /// <summary>The snapshot gets no owner, so that it outlives its schedule.</summary>
    Task CreateAsync(ScheduledSnapshot snapshot, CancellationToken token);

    /// <summary>The objects that go if this snapshot is deleted.</summary>
    IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> ObjectsOf(ScheduledSnapshot snapshot);

    Task DeleteAsync(ScheduledSnapshot snapshot, CancellationToken token);
}
