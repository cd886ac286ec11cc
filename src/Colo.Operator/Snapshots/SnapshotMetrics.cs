using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Prometheus;

namespace Colo.Operator.Snapshots;

/// <summary>A volume without snapshots has no series.</summary>
internal sealed class SnapshotMetrics
{
    private static readonly string[] VolumeLabels = ["namespace", "volume"];

    private readonly ObjectSeries counts;
    private readonly ObjectSeries usedBytes;
    private readonly ObjectSeries unprotected;

    public SnapshotMetrics(CollectorRegistry registry)
    {
        MetricFactory make = Prometheus.Metrics.WithCustomRegistry(registry);
        counts = new(make.CreateGauge("colo_volume_snapshots", "snapshots on the volume's nodes", VolumeLabels));
        usedBytes = new(make.CreateGauge("colo_volume_snapshots_used_bytes", "space that the snapshots take on each node", VolumeLabels));
        unprotected = new(make.CreateGauge(
            "colo_volume_snapshots_unprotected", "snapshots that one of the volume's copies lacks, and that have no backup", VolumeLabels));
    }

    public void Observe(ObjectKey volume, VolumeSnapshots seen, IEnumerable<Resource<ReplicatedVolumeSnapshot>> objects)
    {
        counts.Show(volume, ([], seen.All.Count));
        usedBytes.Show(volume, ([], seen.All.Sum(snapshot => snapshot.UsedBytes)));
        unprotected.Show(volume, ([], objects.Count(snapshot => snapshot.Value.Status.LacksCopy())));
    }

    public void Forget(ObjectKey volume)
    {
        counts.Forget(volume);
        usedBytes.Forget(volume);
        unprotected.Forget(volume);
    }
}
