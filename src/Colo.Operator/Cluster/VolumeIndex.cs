using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Operator.Cluster;

/// <summary>Finds volumes by node or UID. Thread-safe.</summary>
public sealed class VolumeIndex
{
    private readonly Lock guard = new();
    private readonly Dictionary<string, ObjectKey[]> byUid = new(StringComparer.Ordinal);
    private readonly Dictionary<string, HashSet<ObjectKey>> byNode = new(StringComparer.Ordinal);
    private readonly HashSet<ObjectKey> unplaced = [];

    public void Apply(ResourceChange<ReplicatedVolume> change)
    {
        lock (guard)
        {
            if (change.Old is { } old)
            {
                Remove(old);
            }

            if (change.New is { } now)
            {
                Add(now);
            }
        }
    }

    /// <summary>More than one only if a status was forged.</summary>
    public IReadOnlyList<ObjectKey> OfUid(string uid)
    {
        lock (guard)
        {
            return byUid.GetValueOrDefault(uid, []);
        }
    }

    /// <summary>The volumes with a replica, a role, a consumer or a finalizer on this node, and those that are not placed yet.</summary>
    public IReadOnlyList<ObjectKey> OfNode(string node)
    {
        lock (guard)
        {
            return [.. byNode.GetValueOrDefault(node) ?? [], .. unplaced];
        }
    }

    private void Add(Resource<ReplicatedVolume> volume)
    {
        byUid[volume.Value.DataUid] = [.. OfUid(volume.Value.DataUid), volume.Key];
        foreach (string node in Nodes(volume.Value))
        {
            if (!byNode.TryGetValue(node, out HashSet<ObjectKey>? keys))
            {
                byNode[node] = keys = [];
            }

            keys.Add(volume.Key);
        }

        if (ReplicaNodes(volume.Value).Length < 2)
        {
            unplaced.Add(volume.Key);
        }
    }

    private void Remove(Resource<ReplicatedVolume> volume)
    {
        if ((byUid[volume.Value.DataUid] = [.. OfUid(volume.Value.DataUid).Where(key => key != volume.Key)]).Length == 0)
        {
            byUid.Remove(volume.Value.DataUid);
        }

        unplaced.Remove(volume.Key);
        foreach (string node in Nodes(volume.Value))
        {
            if (byNode.TryGetValue(node, out HashSet<ObjectKey>? keys) && keys.Remove(volume.Key) && keys.Count == 0)
            {
                byNode.Remove(node);
            }
        }
    }

    private static IEnumerable<string> Nodes(ReplicatedVolume volume) =>
        ReplicaNodes(volume).Union(volume.Status?.Consumers?.Select(c => c.Node) ?? [], StringComparer.Ordinal);

    private static string[] ReplicaNodes(ReplicatedVolume volume) =>
    [
        .. (volume.Metadata.Finalizers ?? []).Where(VolumeFinalizers.IsOfNode).Select(f => f[VolumeFinalizers.NodePrefix.Length..])
            .Concat([volume.Status?.CurrentPrimary ?? "", volume.Status?.CurrentSecondary ?? ""])
            .Where(n => n.Length > 0)
            .Distinct(StringComparer.Ordinal),
    ];
}
