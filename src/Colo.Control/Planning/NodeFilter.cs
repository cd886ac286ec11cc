using Colo.Contracts;

namespace Colo.Control;

internal sealed class NodeFilter
{
    /// <summary>For this label, each node is its own topology domain, even if the node lacks the label.</summary>
    private const string HostnameLabel = "kubernetes.io/hostname";

    /// <summary>Keeps the message within the 1 KiB of an Event.</summary>
    private const int MaxNames = 10;

    private readonly SortedDictionary<string, List<string>> nodesOf = new(StringComparer.Ordinal);

    public int Count => nodesOf.Values.Sum(n => n.Count);

    public static string? Domain(NodeFacts node, string topologyKey) =>
        node.Label(topologyKey) ?? (topologyKey == HostnameLabel ? node.Name : null);

    public bool Admits(NodeFacts node, ReplicatedVolumeSpec spec) => AdmitsUnless(node, Reason(node, spec));

    /// <summary>For a caller with a check of its own. Null admits the node.</summary>
    public bool AdmitsUnless(NodeFacts node, string? reason)
    {
        if (reason is null)
        {
            return true;
        }

        if (!nodesOf.TryGetValue(reason, out List<string>? nodes))
        {
            nodesOf[reason] = nodes = [];
        }

        nodes.Add(node.Name);
        return false;
    }

    public override string ToString() => string.Join("; ", nodesOf.Select(r => $"{Names(r.Value)}: {r.Key}"));

    /// <summary>Returns why the node must not see a volume's data, or null.</summary>
    public static string? Exclusion(NodeFacts node, PlacementSpec placement)
    {
        string[] missing = [.. placement.NodeSelector.Where(s => node.Label(s.Key) != s.Value).Select(s => $"{s.Key}={s.Value}")];
        if (missing.Length > 0)
        {
            return $"without {string.Join(", ", missing.Order(StringComparer.Ordinal))} of placement.nodeSelector";
        }

        if (node.IsRemoved)
        {
            return "removed from the cluster";
        }

        return !node.Excluded ? null : node.IsWithoutStorage ? "not a storage node" : "excluded from placement";
    }

    private static string? Reason(NodeFacts node, ReplicatedVolumeSpec spec)
    {
        PlacementSpec placement = spec.Placement;
        if (Exclusion(node, placement) is { } exclusion)
        {
            return exclusion;
        }

        if (node.HasIgnoredCopy)
        {
            return "has a copy that the record does not name";
        }

        if (!node.Schedulable)
        {
            return "cordoned";
        }

        if (!node.AgentAnswers)
        {
            return "its agent does not answer";
        }

        if (Domain(node, placement.TopologyKey) is null)
        {
            return $"without the label {placement.TopologyKey} of placement.topologyKey";
        }

        if (node.FreeVolumes <= 0)
        {
            return "its agent has reached its limit of replicas (--max-volumes)";
        }

        if (!node.Pools.TryGetValue(spec.StoragePool, out PoolFacts? pool))
        {
            return $"has no storage pool '{spec.StoragePool}'";
        }

        return !pool.Healthy ? $"its storage pool '{spec.StoragePool}' fails its probe"
            : spec.Size.Bytes > pool.MaxFileBytes
                ? $"the largest file of its storage pool '{spec.StoragePool}' is {new ByteQuantity(pool.MaxFileBytes >> 20 << 20)}"
            : pool.SpareBytes < 0 ? $"its storage pool '{spec.StoragePool}' is below its minimum of free space"
            : pool.SpareBytes < node.IncomingBytes ? $"the volume's data would fill its storage pool '{spec.StoragePool}'"
            : !node.HasRoomFor(spec) ? $"less than {new ByteQuantity(node.NeededBytes(spec))} left in storage pool '{spec.StoragePool}'"
            : null;
    }

    private static string Names(List<string> nodes)
    {
        nodes.Sort(StringComparer.Ordinal);
        return nodes.Count <= MaxNames
            ? string.Join(", ", nodes)
            : $"{string.Join(", ", nodes.Take(MaxNames))} and {nodes.Count - MaxNames} more";
    }
}
