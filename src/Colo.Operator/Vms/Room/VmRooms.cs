using Colo.Contracts;
using Colo.Control;

namespace Colo.Operator.Vms.Room;

/// <summary>Keeps the <see cref="RoomLedger"/> of the cluster. Thread-safe.</summary>
internal sealed class VmRooms(VmWatch watch, NodeUsage usage, TimeProvider time)
{
    /// <summary>Shorter than any failover, so the VMs of a lost node count as displaced before one of them boots.</summary>
    private static readonly TimeSpan Freshness = TimeSpan.FromMilliseconds(250);

    private readonly Lock guard = new();
    private readonly RoomSteering steering = new();
    private (RoomLedger Ledger, HashSet<string> Ids, long MadeAt)? latest;

    public VmRoom? FreeOn(string node) => Ledger(null).FreeOn(node);

    public RoomForVm For(ProtectedVirtualMachine vm) => new(Ledger(null), DemandOf(vm));

    /// <inheritdoc cref="RoomSteering.Steer"/>
    public DiskGroup Steer(ProtectedVirtualMachine vm, DiskGroup group, IReadOnlyList<NodeFacts> nodes)
    {
        lock (guard)
        {
            // The next VM that chooses must find this one in the ledger.
            RoomLedger ledger = Ledger(group.IsNew && watch.Synced.IsCompleted ? VmDemand.IdOf(vm) : null);
            return steering.Steer(group, DemandOf(vm), vm.Status, ledger, nodes, time.GetUtcNow());
        }
    }

    private RoomLedger Ledger(string? requiredId)
    {
        lock (guard)
        {
            if (latest is not { } last || time.GetElapsedTime(last.MadeAt) >= Freshness
                || (requiredId is not null && !last.Ids.Contains(requiredId)))
            {
                latest = last = Make();
            }

            return last.Ledger;
        }
    }

    /// <summary>The records show the VMs' pods sooner than the lists do.</summary>
    private (RoomLedger, HashSet<string>, long) Make()
    {
        ProtectedVirtualMachine[] vms = [.. watch.Vms.Select(vm => vm.Value)];
        HashSet<string> stems = [.. vms.Select(vm => StemOf(VmPods.NameOf(vm.Metadata.Uid!, 0)))];
        Dictionary<string, VmRoom> free = usage.Rooms(pod => stems.Contains(StemOf(pod)));
        VmDemand[] demands = [.. vms.Select(DemandOf)];
        foreach ((VmInstance instance, VmRoom requests) in demands.SelectMany(vm => vm.Pods))
        {
            if (free.TryGetValue(instance.Node, out VmRoom? room))
            {
                free[instance.Node] = room.Minus(requests);
            }
        }

        return (new(free, demands) { Unknown = usage.Unknown }, [.. demands.Select(vm => vm.Id)], time.GetTimestamp());
    }

    private VmDemand DemandOf(ProtectedVirtualMachine vm)
    {
        VmDemand demand = VmDemand.Of(
            vm, name => watch.Cluster.Volume(new(vm.Metadata.Namespace, name))?.Value,
            node => watch.Cluster.IsUnreachable(node) || watch.Cluster.Node(node)?.Value.IsShuttingDown() == true, time.GetUtcNow());
        return demand with
        {
            Pods =
            [
                .. from pod in demand.Pods
                   let listed = usage.RequestsOf(pod.Instance.Node, VmPods.NameOf(vm.Metadata.Uid!, pod.Instance.Token))
                   select (pod.Instance, listed ?? pod.Requests),
            ],
        };
    }

    /// <summary>The part of a pod's name that the instances of one VM share.</summary>
    private static string StemOf(string pod) => pod[..(pod.LastIndexOf('-') + 1)];
}
