using Colo.Contracts;

namespace Colo.Control;

/// <summary>Chooses the nodes of a volume. The same facts and UID give the same answer.</summary>
public static class Placement
{
    /// <summary>Nodes of one zone fail together, so placement prefers different zones, whatever the topology key.</summary>
    public const string ZoneLabel = "topology.kubernetes.io/zone";

    /// <summary>Chooses by name only, for `coloctl local`.</summary>
    /// <param name="nodes">Candidates in order of preference.</param>
    /// <exception cref="PlacementException">The spec names an unknown node, or there are fewer than two nodes.</exception>
    public static (string Primary, string Secondary) Choose(PlacementSpec placement, IReadOnlyList<string> nodes)
    {
        Known(placement.PrimaryNode, "placement.primaryNode", nodes);
        Known(placement.SecondaryNode, "placement.secondaryNode", nodes);
        string? primary = placement.PrimaryNode.Length > 0
            ? placement.PrimaryNode
            : nodes.FirstOrDefault(n => n != placement.SecondaryNode);
        string? secondary = placement.SecondaryNode.Length > 0
            ? placement.SecondaryNode
            : nodes.FirstOrDefault(n => n != primary);
        return primary is null || secondary is null || primary == secondary
            ? throw new PlacementException($"two different nodes are needed. There are: {string.Join(", ", nodes)}")
            : (primary, secondary);
    }

    /// <param name="nodes">All nodes of the cluster, in any order.</param>
    /// <exception cref="PlacementException">No pair of nodes fits. The message gives the reason for each node.</exception>
    public static (string Primary, string Secondary) Choose(string uid, ReplicatedVolumeSpec spec, IReadOnlyList<NodeFacts> nodes)
    {
        nodes = [.. nodes.Select(n => n.ForNewVolume())];
        string[] names = [.. nodes.Select(n => n.Name)];
        Known(spec.Placement.PrimaryNode, "placement.primaryNode", names);
        Known(spec.Placement.SecondaryNode, "placement.secondaryNode", names);
        if (spec.Replicas == 1)
        {
            return (ChooseSingle(uid, spec, nodes), "");
        }

        NodeFilter filter = new();
        List<NodeFacts> usable = [.. nodes.Where(n => filter.Admits(n, spec))];

        // Skip a primary for which no secondary fits.
        foreach (NodeFacts primary in RankedAsPrimary(uid, spec, usable))
        {
            if (BestSecondary(uid, spec, [primary], usable) is { } secondary)
            {
                return (primary.Name, secondary.Name);
            }
        }

        throw new PlacementException(Text("two nodes are needed", spec, filter, usable, nodes.Count)
            + (nodes.Count == 1 ? ". On a cluster of one node, set spec.replicas to 1" : ""));
    }

    /// <summary>Chooses the node of a volume with one copy.</summary>
    internal static string ChooseSingle(string uid, ReplicatedVolumeSpec spec, IReadOnlyList<NodeFacts> nodes)
    {
        NodeFilter filter = new();
        return RankedAsPrimary(uid, spec, [.. nodes.Where(n => filter.Admits(n, spec))]).FirstOrDefault()?.Name
            ?? throw new PlacementException(Text("a node is needed", spec, filter, [], nodes.Count));
    }

    /// <summary>Chooses a node for a new secondary of a running volume.</summary>
    /// <param name="staying">The nodes of the other copies.</param>
    /// <param name="leaving">The node of the secondary that it replaces, or null.</param>
    /// <param name="needsCurrentAgent">The copy is attached beside another secondary.</param>
    public static string ChooseSecondary(
        string uid, ReplicatedVolumeSpec spec, IReadOnlyList<string> staying, string? leaving, IReadOnlyList<NodeFacts> nodes,
        bool needsCurrentAgent = false)
    {
        NodeFilter filter = new();
        NodeFacts[] holders = [.. staying.Select(name => nodes.FirstOrDefault(n => n.Name == name) ?? new NodeFacts(name))];
        NodeFacts[] others = [.. nodes.Where(n => !staying.Contains(n.Name) && n.Name != leaving)];
        NodeFacts[] usable =
        [
            .. others.Where(n => filter.Admits(n, spec)
                && filter.AdmitsUnless(n, needsCurrentAgent && n.IsAgentOutdated ? "its agent is not upgraded yet" : null)),
        ];
        string needed = $"a node other than {string.Join(" and ", staying)} is needed for the secondary";
        return BestSecondary(uid, spec, holders, usable)?.Name
            ?? throw new PlacementException(
                holders.Length == 1 ? Text(needed, spec, filter, [.. usable, .. holders], others.Length)
                : others.Length == 0 ? $"{needed}, and there is none"
                : Text(needed, spec, filter, [], others.Length) + (usable.Length == 0
                    ? ""
                    : $". Each other node has the same {spec.Placement.TopologyKey} as one of the copies"));
    }

    /// <summary>
    /// Chooses a node that relays a volume's data without storing it, so it needs no room. The choice is stable, so that few nodes see
    /// the data.
    /// </summary>
    /// <param name="holders">These nodes are preferred, because they have the data anyway.</param>
    /// <exception cref="PlacementException">No node fits. The message gives the reason for each node.</exception>
    public static string ChooseRelay(
        string uid, PlacementSpec placement, IReadOnlyCollection<string?> holders, IReadOnlyList<NodeFacts> nodes)
    {
        NodeFilter filter = new();
        return nodes
            .Where(n => filter.AdmitsUnless(n, NodeFilter.Exclusion(n, placement) ?? (n.AgentAnswers ? null : "its agent does not answer")))
            .OrderBy(n => (!holders.Contains(n.Name, StringComparer.Ordinal), n.IsAvoided))
            .ThenBy(n => VolumeFill.IdOf(uid, n.Name), StringComparer.Ordinal).FirstOrDefault()?.Name
            ?? throw new PlacementException(filter.ToString());
    }

    /// <summary>Counts the nodes that could hold a volume with this spec. The volume must take no checkpoints.</summary>
    public static PlacementCapacity Capacity(ReplicatedVolumeSpec spec, IReadOnlyList<NodeFacts> nodes)
    {
        NodeFilter filter = new();
        PoolFacts[][] domains =
        [
            .. nodes.Where(n => filter.Admits(n.ForNewVolume(), spec))
                .GroupBy(n => NodeFilter.Domain(n, spec.Placement.TopologyKey), StringComparer.Ordinal)
                .Select(domain => domain.Select(n => n.Pools[spec.StoragePool]).ToArray()),
        ];

        // A volume that wants three copies starts with two if there is no third domain.
        int copies = Math.Min(spec.Replicas, Math.Max(2, domains.Length));
        if (domains.Length < copies)
        {
            return default;
        }

        // Each copy needs its own domain. The sums are wide, because an agent may report any number.
        Int128[] sums = [.. domains.Select(d => d.Aggregate(Int128.Zero, (sum, pool) => sum + pool.FreeBytes)).OrderDescending()];
        return new(
            TotalBytes: long.CreateSaturating(
                Enumerable.Range(0, copies).Min(full => sums.Skip(full).Aggregate((left, right) => left + right) / (copies - full))),
            LargestBytes: domains.Select(d => d.Max(pool => Math.Min(pool.FreeBytes, pool.MaxFileBytes)))
                .OrderDescending().ElementAt(copies - 1));
    }

    private static IOrderedEnumerable<NodeFacts> RankedAsPrimary(string uid, ReplicatedVolumeSpec spec, List<NodeFacts> usable) =>
        usable
            .OrderByDescending(n => n.Name == spec.Placement.PrimaryNode)
            .ThenBy(n => n.Name == spec.Placement.SecondaryNode)
            .ThenBy(n => n.IsAvoided)
            .ThenBy(n => n.Primaries)
            .ThenBy(n => n.Secondaries)
            .ThenBy(n => StableHash(uid, n.Name));

    private static NodeFacts? BestSecondary(string uid, ReplicatedVolumeSpec spec, NodeFacts[] holders, IEnumerable<NodeFacts> usable)
    {
        string key = spec.Placement.TopologyKey;
        return usable
            .Where(n => holders.All(other => n.Name != other.Name && NodeFilter.Domain(n, key) != NodeFilter.Domain(other, key)))
            .OrderByDescending(n => n.Name == spec.Placement.SecondaryNode)
            .ThenBy(n => n.IsAvoided)
            .ThenBy(n => holders.Count(other => n.Label(ZoneLabel) == other.Label(ZoneLabel)))

            // On a node without enough memory, the agent would keep the buffer on disk, which is slower.
            .ThenByDescending(n => spec.Buffer.Medium != BufferMedium.Memory || n.HasBufferMemory(spec))
            .ThenBy(n => n.Primaries + n.Secondaries)
            .ThenByDescending(n => n.Pools.GetValueOrDefault(spec.StoragePool)?.FreeBytes ?? 0)
            .ThenBy(n => StableHash(uid, n.Name))
            .FirstOrDefault();
    }

    /// <summary>Breaks ties per volume, so that volumes created together spread over the nodes.</summary>
    internal static uint StableHash(string uid, string node)
    {
        // FNV-1a: the same in each process, unlike string.GetHashCode.
        uint hash = 2166136261;
        foreach (char c in uid.AsSpan())
        {
            hash = (hash ^ c) * 16777619;
        }

        foreach (char c in node.AsSpan())
        {
            hash = (hash ^ c) * 16777619;
        }

        // Node names often differ only in their last characters. Mix that difference into the high bits, which decide the order.
        hash = (hash ^ (hash >> 16)) * 0x85ebca6b;
        hash = (hash ^ (hash >> 13)) * 0xc2b2ae35;
        return hash ^ (hash >> 16);
    }

    private static string Text(string needed, ReplicatedVolumeSpec spec, NodeFilter filter, IReadOnlyList<NodeFacts> usable, int count)
    {
        string text = $"{needed}. {filter.Count} of {count} nodes cannot be used";
        string same = usable.Count switch
        {
            0 => "",
            1 => $". Only {usable[0].Name} is left",

            // Omit the value. A user who may create volumes is often not allowed to read the labels of nodes.
            _ => $". {string.Join(", ", usable.Select(n => n.Name).Order(StringComparer.Ordinal))} have the same "
                + spec.Placement.TopologyKey,
        };
        return text + (filter.Count > 0 ? $": {filter}" : "") + same;
    }

    private static void Known(string node, string field, IReadOnlyList<string> nodes)
    {
        if (node.Length > 0 && !nodes.Contains(node))
        {
            throw new PlacementException($"{field}: '{node}' is not one of {string.Join(", ", nodes)}");
        }
    }
}

/// <param name="TotalBytes">Upper bound for the sum of the sizes of new volumes.</param>
/// <param name="LargestBytes">Size of the largest new volume.</param>
public readonly record struct PlacementCapacity(long TotalBytes, long LargestBytes);

public sealed class PlacementException(string message) : Exception(message);
