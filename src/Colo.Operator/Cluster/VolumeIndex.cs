using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Operator.Cluster;

/// <summary>Finds volumes by node or UID. Thread-safe.</summary>
internal sealed class VolumeIndex
{
    private static readonly ObjectKey Unplaced = new("unplaced", "");

    private readonly KeyIndex<ReplicatedVolume> byUid = new(volume => [KeyOf(volume.Value.DataUid)]);
    private readonly KeyIndex<ReplicatedVolume> byNode = new(volume => NodesOf(volume.Value));

    public void Apply(ResourceChange<ReplicatedVolume> change)
    {
        byUid.Apply(change);
        byNode.Apply(change);
    }

    /// <summary>More than one only if a status was forged.</summary>
    public IReadOnlyList<ObjectKey> OfUid(string uid) => [.. byUid.ReferrersOf(KeyOf(uid)).Select(volume => volume.Key)];

    /// <summary>The volumes with a replica, a role, a consumer or a finalizer on this node, and those that lack a node.</summary>
    public IEnumerable<ObjectKey> OfNode(string node) =>
        byNode.ReferrersOf(KeyOf(node)).Concat(byNode.ReferrersOf(Unplaced)).Select(volume => volume.Key);

    private static ObjectKey KeyOf(string name) => new("", name);

    private static IEnumerable<ObjectKey> NodesOf(ReplicatedVolume volume)
    {
        string[] replicas =
        [
            .. (volume.Metadata.Finalizers ?? []).Where(VolumeFinalizers.IsOfNode).Select(f => f[VolumeFinalizers.NodePrefix.Length..])
                .Union(volume.Status?.Nodes() ?? [], StringComparer.Ordinal)
                .Where(node => node.Length > 0),
        ];
        IEnumerable<ObjectKey> nodes = replicas.Concat(volume.Status?.Consumers?.Select(c => c.Node) ?? []).Select(KeyOf);
        return replicas.Length < Math.Max(volume.Spec.Replicas, 2) ? nodes.Append(Unplaced) : nodes;
    }
}
