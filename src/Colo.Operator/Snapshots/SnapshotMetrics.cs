using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Prometheus;

namespace Colo.Operator.Snapshots;

/// <summary>A volume without snapshots has no series.</summary>
internal sealed class SnapshotMetrics
{
    private readonly ObjectMetrics metrics;
    private readonly ObjectSeries counts;
    private readonly ObjectSeries usedBytes;
    private readonly ObjectSeries unprotected;

    public SnapshotMetrics(CollectorRegistry registry)
    {
        metrics = new(registry, "volume");
        counts = metrics.Gauge("colo_volume_snapshots", "snapshots on the volume's nodes");
        usedBytes = metrics.Gauge("colo_volume_snapshots_used_bytes", "space that the snapshots take on each node");
        unprotected = metrics.Gauge(
            "colo_volume_snapshots_unprotected", "snapshots that one of the volume's copies lacks, and that have no backup");
    }

    public void Observe(ObjectKey volume, VolumeSnapshots seen, IEnumerable<Resource<ReplicatedVolumeSnapshot>> objects)
    {
        counts.Set(volume, seen.All.Count);
        usedBytes.Set(volume, seen.All.Sum(snapshot => snapshot.UsedBytes));
        unprotected.Set(volume, objects.Count(snapshot => snapshot.Value.Status.LacksCopy()));
    }

    public void Forget(ObjectKey volume) => metrics.Forget(volume);
}
