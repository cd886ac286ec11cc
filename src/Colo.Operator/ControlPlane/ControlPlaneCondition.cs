using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes;

namespace Colo.Operator.ControlPlane;

/// <summary>
/// Says whether the control plane survives the nodes of a volume. A changed layout queues no volume, because it can affect all of them at
/// once, and their status writes would compete with failovers. Each volume learns of it in its next periodic reconcile.
/// </summary>
internal sealed class ControlPlaneCondition(ClusterWatch cluster, TimeProvider time) : IVolumeCondition
{
    /// <summary>No change of a Node announces that it has been silent for <see cref="ControlPlaneLayout.DownAfter"/>.</summary>
    private static readonly TimeSpan Freshness = TimeSpan.FromSeconds(10);

    private volatile Cached? latest;

    private sealed record Cached(ControlPlaneLayout Layout, long NodeChanges, long MadeAt);

    public string Type => ConditionType.ControlPlaneSurvives;

    public VolumeCondition? Of(ObjectKey volume, VolumeCondition? before, ReplicatedVolumeStatus status)
    {
        ControlPlaneLayout layout = Layout();
        string[] nodes = [.. status.Nodes()];

        // A published condition cannot be removed, so it becomes Unknown if the last role disappears.
        return nodes.Length > 0 && (layout.IsVisible || before is not null) ? layout.ConditionOf(nodes) : before;
    }

    private ControlPlaneLayout Layout()
    {
        long changes = cluster.NodeChanges;
        if (latest is not { } cached || cached.NodeChanges != changes || time.GetElapsedTime(cached.MadeAt) >= Freshness)
        {
            latest = cached = new(new(cluster.Nodes.Select(node => node.Value), time.GetUtcNow()), changes, time.GetTimestamp());
        }

        return cached.Layout;
    }
}
