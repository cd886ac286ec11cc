using Colo.Contracts;

namespace Colo.Control;

/// <param name="Primary">Empty until the volume is placed.</param>
public sealed record GroupDisk(string Name, ReplicatedVolumeSpec Spec, string Primary = "", string Secondary = "")
{
    /// <summary>False if the volume is still to be created. It needs room all the same.</summary>
    public bool Exists { get; init; } = true;

    public bool IsInSync { get; init; }

    /// <summary>The nodes of its secondaries after the first.</summary>
    public IReadOnlyList<string> OtherSecondaries { get; init; } = [];

    /// <summary>The target of its move, or empty.</summary>
    public string NextSecondary { get; init; } = "";

    public bool IsNextComplete { get; init; }

    /// <inheritdoc cref="VolumeInput.DataBytes"/>
    public long DataBytes { get; init; }

    public bool IsPlaced => Primary.Length > 0;

    /// <summary>The nodes of its copies, without the target of a move.</summary>
    public IEnumerable<string> Nodes =>
        new[] { Primary, Secondary }.Concat(OtherSecondaries).Where(node => node.Length > 0 && node != NextSecondary);

    public static GroupDisk Of(ReplicatedVolume volume)
    {
        ReplicatedVolumeStatus status = volume.Status ?? new();
        ReplicatedVolumeSpec spec = volume.Spec with { Size = status.Size ?? volume.Spec.Size };
        return new(volume.Metadata.Name, spec, status.CurrentPrimary, status.CurrentSecondary)
        {
            IsInSync = status.SecondaryState == SecondaryState.InSync,
            OtherSecondaries = [.. status.Secondaries().Skip(1).Select(copy => copy.Node)],
            NextSecondary = status.NextSecondary ?? "",
            IsNextComplete = status.Candidates().Contains(status.NextSecondary),
        };
    }

    public bool IsOn(string node) => Nodes.Contains(node);

    public bool HasSpaceOn(string node) => IsOn(node) || NextSecondary == node;
}

/// <summary>
/// The volumes of one VM, which need the same two nodes. Each volume's planner computes that pair by itself, and nothing is stored.
/// They agree because the nodes that hold the most data rank first, so each move confirms the choice.
/// Third copies then gather on one more node.
/// </summary>
/// <param name="VmNode">The node on which the VM runs, or null.</param>
public sealed record DiskGroup(string Vm, IReadOnlyList<GroupDisk> Disks, string? VmNode = null)
{
    public IReadOnlyList<AvoidedNode> Avoided { get; init; } = [];

    /// <summary>The node of the secondary VM, or null. That VM does not keep a copy from leaving, because it starts again.</summary>
    public string? StandbyNode { get; init; }

    public bool IsApart => Holders.Length > 2;

    /// <summary>The weightiest reason to leave a node that holds a copy, or null.</summary>
    public string? ReasonToLeave =>
        Avoided.Where(avoided => avoided.Node != VmNode && Holders.Contains(avoided.Node)).MaxBy(avoided => avoided.Weight)?.Reason;

    public bool IsNew => !Disks.Any(disk => disk.IsPlaced);

    /// <summary>The best two nodes that all disks have in common. If there are none, all nodes with a copy.</summary>
    private string[] Holders
    {
        get
        {
            string[] all = [.. Disks.SelectMany(disk => disk.Nodes).Distinct(StringComparer.Ordinal)];
            IEnumerable<string[]> pairs = all.SelectMany((first, index) => all.Skip(index + 1), (first, second) => new[] { first, second });
            return pairs.Where(pair => Disks.All(disk => pair.All(disk.IsOn) || disk.Nodes.All(pair.Contains)))
                .MinBy(pair => (!pair.Contains(VmNode), pair.Sum(WeightOf))) ?? all;
        }
    }

    /// <summary>True if these nodes are less avoided than the present ones. An equal pair is not worth a copy.</summary>
    public bool GainsBy(IEnumerable<string> pair) => pair.Sum(WeightOf) < Holders.Sum(WeightOf);

    /// <summary>Chooses the nodes of a new volume of the group.</summary>
    /// <exception cref="PlacementException">The volume must wait.</exception>
    public (string Primary, string Secondary) Place(string volume, IReadOnlyList<NodeFacts> nodes)
    {
        // The first choice depends on the load of the nodes, which changes. So only one volume makes it.
        if (IsNew && Disks.First(disk => disk.Exists).Name is var leader && leader != volume)
        {
            throw new PlacementException($"it gets the nodes of {leader}, another disk of the VM {Vm}, which is not placed yet");
        }

        return ChoosePair(nodes, out string refusal) is not [var first, var second] ? throw new PlacementException(refusal)
            : Disks.FirstOrDefault(disk => disk.IsPlaced)?.Primary == second ? (second, first)
            : (first, second);
    }

    /// <summary>The two nodes to which the placed volumes move, or none. A new volume that fits nowhere does not hold them up.</summary>
    public IReadOnlyList<string> Destination(IReadOnlyList<NodeFacts> nodes, out string refusal) =>
        ChoosePair(nodes, out refusal) is [_, _] pair
            ? pair
            : (this with { Disks = [.. Disks.Where(disk => disk.IsPlaced)] }).ChoosePair(nodes, out refusal);

    /// <summary>The group comes from a cache, which may be older than the record that a planner has.</summary>
    public DiskGroup With(string volume, VolumeRecord record) => this with
    {
        Disks =
        [
            .. Disks.Select(d => d.Name != volume
                ? d
                : d with
                {
                    Primary = record.Primary,
                    Secondary = record.Secondary,
                    OtherSecondaries = [.. record.OtherSecondaries.Select(copy => copy.Node)],
                    NextSecondary = record.NextSecondary,
                }),
        ],
    };

    /// <summary>The common pair and the node to which all third copies move. Empty if those are on one node, or if none fits.</summary>
    public IReadOnlyList<string> DestinationOfThree(IReadOnlyList<NodeFacts> nodes) =>
        !IsApart && Disks.Where(disk => disk.Spec.Replicas > 2).SelectMany(disk => disk.Nodes).Distinct().Skip(3).Any()
        && NodeBeside(Holders, nodes) is { } third
            ? [.. Holders, third]
            : [];

    /// <summary>The node that the disks with three copies prefer for a copy beside the given ones, or null.</summary>
    public string? NodeBeside(IReadOnlyList<string> holders, IReadOnlyList<NodeFacts> nodes)
    {
        NodeFacts[] partners = [.. nodes.Where(node => holders.Contains(node.Name))];
        DiskGroup wide = this with { Disks = [.. Disks.Where(disk => disk.Spec.Replicas > 2)] };
        return wide.Ranked(nodes.Where(node => partners.All(partner => wide.MayPair(partner, node)) && wide.Fits(node, new())), partners)
            .FirstOrDefault()?.Name;
    }

    /// <summary>Another disk that still needs the node. If this volume left first, no secondary node could run the VM.</summary>
    public GroupDisk? LastToLeave(string volume, string node, string target) =>
        Disks.FirstOrDefault(d => d.Name != volume && d.IsOn(node) && !d.IsOn(target) && d is { IsInSync: true, IsNextComplete: false });

    internal int WeightOf(string node) => node == VmNode ? 0 : Avoided.Where(one => one.Node == node).Sum(one => one.Weight);

    private string[] ChoosePair(IReadOnlyList<NodeFacts> nodes, out string refusal)
    {
        refusal = "";
        NodeFilter filter = new();
        NodeFacts[] usable = [.. nodes.Where(node => Fits(node, filter))];
        foreach (NodeFacts first in Ranked(usable))
        {
            if (Ranked(usable.Where(node => MayPair(first, node)), first).FirstOrDefault() is { } second)
            {
                return [first.Name, second.Name];
            }
        }

        refusal = $"no two nodes can hold all disks of the VM {Vm} ({new ByteQuantity(Disks.Sum(disk => disk.Spec.Size.Bytes))})"
            + (filter.Count > 0 ? $". {filter}" : "")
            + (usable.Length > 1 ? ". The usable nodes do not differ in placement.topologyKey" : "");
        return [];
    }

    private bool Fits(NodeFacts node, NodeFilter filter)
    {
        // An ignored copy is known only to the planner of its own volume.
        NodeFacts left = node with { HasIgnoredCopy = false };
        foreach (GroupDisk disk in Disks.Where(disk => !disk.HasSpaceOn(node.Name)))
        {
            if (!filter.Admits(left with { IncomingBytes = disk.DataBytes }, disk.Spec))
            {
                return false;
            }

            left = left.WithCopyOf(disk.Spec, disk.DataBytes);
        }

        return filter.AdmitsUnless(node, node switch
        {
            { Excluded: true } or { IsRemoved: true } => "excluded or removed",
            { AgentAnswers: false } => "its agent does not answer",
            { Schedulable: false } when node.Name != VmNode => "not schedulable",
            _ => Disks.All(disk => node.Pools.GetValueOrDefault(disk.Spec.StoragePool) is { Healthy: true }) ? null : "a pool has failed",
        });
    }

    private static bool IsNamedBy(PlacementSpec placement, string node) => placement.PrimaryNode == node || placement.SecondaryNode == node;

    private bool MayPair(NodeFacts first, NodeFacts second) => first.Name != second.Name
        && Disks.Select(d => d.Spec.Placement.TopologyKey).All(key => NodeFilter.Domain(first, key) != NodeFilter.Domain(second, key));

    private IOrderedEnumerable<NodeFacts> Ranked(IEnumerable<NodeFacts> nodes, params NodeFacts[] partners) => nodes
        .OrderByDescending(node => node.Name == VmNode)
        .ThenBy(node => IsNew && Disks.Any(disk => IsNamedBy(disk.Spec.Placement, node.Name)) ? 0 : WeightOf(node.Name))
        .ThenByDescending(node => Disks.Where(disk => disk.HasSpaceOn(node.Name)).Sum(disk => disk.Spec.Size.Bytes))
        .ThenBy(node => Disks.TakeWhile(disk => !disk.HasSpaceOn(node.Name)).Count())
        .ThenByDescending(node => partners is [] && Disks.Any(disk => disk.Spec.Placement.PrimaryNode == node.Name))
        .ThenBy(node => Disks.Any(disk => disk.Spec.Placement.SecondaryNode == node.Name) == (partners is [] && IsNew))
        .ThenBy(node => node.IsAvoided)
        .ThenBy(node => partners.Count(partner => node.Label(Placement.ZoneLabel) == partner.Label(Placement.ZoneLabel)))
        .ThenBy(node => IsNew && partners is [] ? node.Primaries : 0)
        .ThenBy(node => IsNew ? node.Primaries + node.Secondaries : 0)
        .ThenBy(node => Placement.StableHash(Vm, node.Name));
}
