using Colo.Kubernetes;
using Colo.Operator.Cluster;

namespace Colo.Operator.Snapshots;

/// <summary>The leader runs these controllers once the CRD exists. They have their own workers, so no failover waits for them.</summary>
internal sealed class SnapshotControllers(SnapshotWatch watch, SnapshotQueues queues, SnapshotCutter cutter, SnapshotWorker worker)
    : IControllerSource
{
    /// <summary>A cut may wait 10 seconds for a filesystem, and schedules start many at the same time.</summary>
    private const int Workers = 16;

    public IEnumerable<ControllerDefinition> DefineControllers() =>
    [
        new(queues.Cuts, cutter) { Workers = Workers, Synced = watch.Listed },
        new(queues.Volumes, worker) { Workers = Workers, Synced = watch.Listed },
    ];
}
