namespace Colo.Control;

/// <summary>A VM of an anti-affinity group.</summary>
/// <param name="Node">The node on which it runs, or null.</param>
public sealed record GroupMember(string Name, string? Node)
{
    /// <summary>The node to which it migrates or fails over, or null.</summary>
    public string? Target { get; init; }

    /// <summary>The node besides <see cref="Node"/> that has copies of its disks, or null.</summary>
    public string? Other { get; init; }

    /// <summary>It could move to <see cref="Other"/> now, without a reboot.</summary>
    public bool CanMove { get; init; }

    public DateTimeOffset ArrivedAt { get; init; }

    /// <summary>The time since which its first boot has waited for a free node without progress, or null.</summary>
    public DateTimeOffset? WaitsSince { get; init; }

    /// <summary>The node that it takes up.</summary>
    public string? Place => Target ?? Node;
}

/// <summary>A VM's anti-affinity group, as its host shows it.</summary>
/// <param name="Mates">The other members.</param>
/// <param name="Nodes">The nodes that work and accept VMs.</param>
public sealed record ObservedGroup(string Name, string Vm, IReadOnlyList<GroupMember> Mates, IReadOnlyList<string> Nodes)
{
    /// <inheritdoc cref="GroupMember.WaitsSince"/>
    public DateTimeOffset? WaitsSince { get; init; }

    /// <summary>Publishes a decision before it is stored. False if another member has taken a node since the observation.</summary>
    public Func<GroupMember, bool> TryClaim { get; init; } = _ => true;

    /// <summary>Shows the other members the result of a reconcile. It replaces the claim.</summary>
    public Action<GroupMember> Publish { get; init; } = _ => { };

    public bool HasFreeNode => Nodes.Any(node => CountOn(node) == 0);

    public int CountOn(string? node) => AntiAffinity.CountOn(node, Mates);
}

/// <summary>
/// The rule that keeps the VMs of a group on different nodes. One moves at a time, and only to a node with fewer of the others.
/// Each move lowers the number of pairs that share a node, so the moves end.
/// </summary>
public static class AntiAffinity
{
    /// <summary>The member that should move now, or null. The one that has arrived last leaves, so the others stay undisturbed.</summary>
    public static GroupMember? NextToMove(IReadOnlyList<GroupMember> members) => members.Any(member => member.Target is not null)
        ? null
        : members.Where(member => member.CanMove && CountOn(member.Other, members) < CountOn(member.Node, members) - 1)
            .OrderBy(member => CountOn(member.Other, members))
            .ThenByDescending(member => member.ArrivedAt)
            .ThenBy(member => member.Name, StringComparer.Ordinal)
            .FirstOrDefault();

    /// <summary>The nodes that the copies of a VM should leave, so that a drain or a failover takes it to a free node.</summary>
    /// <param name="acceptsVms">False for a cordoned node.</param>
    public static IEnumerable<AvoidedNode> AvoidedBy(GroupMember vm, IReadOnlyList<GroupMember> mates, Func<string, bool> acceptsVms)
    {
        bool shares = CountOn(vm.Node, mates) > 0;

        // A member that shares a node is about to take the free one, so a copy to that would be wasted.
        bool yields = !shares && mates.Any(mate => mate.Target is not null || CountOn(mate.Node, mates) > 1);
        IEnumerable<AvoidedNode> taken =
            from mate in mates.OrderBy(mate => mate.Name, StringComparer.Ordinal)
            where mate.Node is not null && !(yields && mate.Node == vm.Other)
            select new AvoidedNode(mate.Node!, $"the VM {mate.Name} of its anti-affinity group runs on {mate.Node}");
        return (shares && vm.Other is { } other && !acceptsVms(other)
                ? taken.Append(new(other, $"it must leave {vm.Node}, and {other} is cordoned"))
                : taken)
            .DistinctBy(avoided => avoided.Node, StringComparer.Ordinal);
    }

    internal static int CountOn(string? node, IEnumerable<GroupMember> members) =>
        node is null ? 0 : members.Count(member => member.Place == node);
}
