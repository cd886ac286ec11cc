using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Decides which VMs fit on which nodes. The VMs that one node's death would move get the room in the order of their rank. A VM that does
/// not fit takes nothing, so it does not affect the others. Each method returns the reason for a lack, or null.
/// </summary>
public sealed class RoomLedger
{
    /// <summary>The <see cref="AvoidedNode.Weight"/> of a lack of room. It outweighs all preferences.</summary>
    public const int Weight = 100;

    private readonly IReadOnlyDictionary<string, VmRoom> free;
    private readonly VmDemand[] ranked;
    private readonly ILookup<string, VmDemand> byId;

    /// <summary>By node, the VMs that have a copy there and would need a new pod.</summary>
    private readonly ILookup<string, VmDemand> claims;

    /// <param name="free">What each node has left beside the <see cref="VmDemand.Pods"/>. A node that is not listed is not checked.</param>
    public RoomLedger(IReadOnlyDictionary<string, VmRoom> free, IEnumerable<VmDemand> vms)
    {
        this.free = free;
        ranked = [.. vms.OrderBy(vm => vm.Rank).ThenBy(vm => vm.Id, StringComparer.Ordinal)];
        byId = ranked.ToLookup(vm => vm.Id, StringComparer.Ordinal);
        claims = ranked.Where(vm => vm.WantsToRun)
            .SelectMany(vm => vm.Copies.Where(node => !vm.HasPodOn(node)), (vm, node) => (vm, node))
            .ToLookup(claim => claim.node, claim => claim.vm, StringComparer.Ordinal);
    }

    /// <summary>Nodes whose pods cannot be listed. They refuse no pod, but promise no room either.</summary>
    public IReadOnlyCollection<string> Unknown { get; init; } = [];

    public VmRoom? FreeOn(string node) => free.GetValueOrDefault(node);

    /// <summary>For a pod that starts now. The kubelet admits pods as they come, so the VMs of a lost node must not be overtaken.</summary>
    public string? LackNow(VmDemand vm, string node, bool isSecondary = false) => Lack(
        vm, node, isSecondary ? vm.Secondary ?? vm.Boot : vm.Boot,
        claims[node].Where(other => other.IsDisplaced && (!vm.IsDisplaced || other.GoesBefore(vm))));

    /// <summary>For the boot on <paramref name="node"/> after the death of <paramref name="lost"/>.</summary>
    public string? LackAfterLoss(VmDemand vm, string lost, string node) => Unknown.Contains(node, StringComparer.Ordinal)
        ? $"the operator cannot list the pods of {node}"
        : Lack(vm, node, vm.Boot, MovedTo(node, vm, lost));

    /// <summary>
    /// The nodes that should get no new copy of the VM's disks. A newcomer ranks last, also behind the VMs that are about to start or move.
    /// A node on which the VM does not fit at all has twice the weight of one whose room others count on.
    /// </summary>
    /// <param name="runsOn">Null: the VM is to run on the new node. Otherwise that node is its second one.</param>
    /// <param name="chosen">By ID, the nodes that other VMs have chosen, and that their volumes do not show yet.</param>
    public IReadOnlyList<AvoidedNode> Crowded(VmDemand vm, string? runsOn, Func<string, IEnumerable<string>> chosen)
    {
        Dictionary<string, VmRoom> left = free.Keys.ToDictionary(node => node, node => RoomOf(vm, node)!, StringComparer.Ordinal);
        List<(string From, string To, VmDemand Vm)> reserved = [];
        foreach (VmDemand other in ranked.Where(other => other.WantsToRun && other.Id != vm.Id))
        {
            string[] nodes = [.. other.Copies.Union(other.NextCopies).Union(chosen(other.Id)).Where(node => !other.HasPodOn(node))];
            if ((other.Node ?? nodes.FirstOrDefault(node => TryTake(node, other.Boot))) is not { } home)
            {
                continue;
            }

            foreach (string node in nodes.Where(node => node != home))
            {
                if (other.Secondary is null || !TryTake(node, other.Secondary))
                {
                    reserved.Add((home, node, other));
                }
            }
        }

        // A pod that runs all the time must leave the room for the death of any node.
        bool isStandby = runsOn is not null && vm.Secondary is null;
        VmRoom pod = runsOn is null ? vm.Boot : vm.Secondary ?? vm.Boot;
        ILookup<string, (string From, string To, VmDemand Vm)> byNode =
            reserved.Where(claim => !isStandby || claim.From == runsOn).ToLookup(claim => claim.To, StringComparer.Ordinal);
        return [.. left.Keys.Where(node => node != runsOn).Select(Judge).OfType<AvoidedNode>()];

        AvoidedNode? Judge(string node) =>
            left[node].LackFor(pod) is { } lack ? new(node, $"{node} {lack}", 2 * Weight)
            : byNode[node].GroupBy(claim => claim.From, claim => claim.Vm, StringComparer.Ordinal)
                .Any(moved => After(left[node], moved).LackFor(pod) is not null)
                ? new(node, $"other VMs need the room on {node}", Weight)
            : null;

        bool TryTake(string node, VmRoom requests)
        {
            if (left.GetValueOrDefault(node) is not { } room || room.LackFor(requests) is not null)
            {
                return false;
            }

            left[node] = room.Minus(requests);
            return true;
        }
    }

    /// <summary>
    /// The VMs that get the node's room before the given one. A VM with three copies may boot on either node that is left. A VM without
    /// that choice must expect it here. For a VM with the same choice it counts once, because the one takes the node that the other leaves.
    /// </summary>
    private IEnumerable<VmDemand> MovedTo(string node, VmDemand vm, string lost)
    {
        bool IsEarlier(VmDemand other) => (other.Node == lost || other.IsDisplaced) && other.GoesBefore(vm);
        if (vm.Copies.Where(n => n != lost).Order(StringComparer.Ordinal).ToArray() is not [var first, var second] || node != second
            || RoomOf(vm, first) is not { } left)
        {
            return claims[node].Where(IsEarlier);
        }

        HashSet<string> placed = new(StringComparer.Ordinal);
        foreach (VmDemand other in claims[first].Where(other => IsEarlier(other) && left.LackFor(other.Boot) is null))
        {
            left = left.Minus(other.Boot);
            placed.Add(other.Id);
        }

        return claims[node].Where(other => IsEarlier(other) && !placed.Contains(other.Id));
    }

    private string? Lack(VmDemand vm, string node, VmRoom pod, IEnumerable<VmDemand> earlier) =>
        RoomOf(vm, node) is not { } room ? null
        : room.LackFor(pod) is { } lack ? $"{node} {lack}"
        : After(room, earlier.Where(other => other.Id != vm.Id)).LackFor(pod) is { } shared
            ? $"{node} {shared} after the other VMs that would move there"
        : null;

    /// <summary>A VM's new pod replaces the one that it has on that node.</summary>
    private VmRoom? RoomOf(VmDemand vm, string node) => FreeOn(node) is not { } room
        ? null
        : byId[vm.Id].SelectMany(known => known.Pods).Where(pod => pod.Instance.Node == node)
            .Aggregate(room, (sum, pod) => sum.Plus(pod.Requests));

    private static VmRoom After(VmRoom room, IEnumerable<VmDemand> vms) =>
        vms.Aggregate(room, (left, vm) => left.LackFor(vm.Boot) is null ? left.Minus(vm.Boot) : left);
}
