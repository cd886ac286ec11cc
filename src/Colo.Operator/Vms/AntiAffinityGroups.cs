using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Vms.Disks;

namespace Colo.Operator.Vms;

/// <summary>
/// Shows each VM the others of its anti-affinity group. They are reconciled at the same time and the cache lags, so their decisions are
/// kept here. A new leader begins with their records. Thread-safe.
/// </summary>
internal sealed class AntiAffinityGroups(VmWatch watch)
{
    private readonly Lock guard = new();
    private readonly Dictionary<ObjectKey, GroupMember> published = [];

    /// <returns>Null if the VM has no group.</returns>
    public ObservedGroup? Observe(ProtectedVirtualMachine vm)
    {
        ObjectKey key = KeyOf(vm);
        if (vm.Spec.AntiAffinityGroup is not { } name)
        {
            Forget(key);
            return null;
        }

        GroupMember[] mates = MatesOf(vm);
        string[] nodes =
        [
            .. watch.Cluster.Nodes.Select(node => node.Key.Name)
                .Where(node => AcceptsVms(node) && watch.Cluster.Agents.Describe(node).Answers),
        ];
        return new(name, key.Name, mates, nodes)
        {
            WaitsSince = Latest(vm).WaitsSince,
            Publish = member => Publish(key, member),
            TryClaim = member =>
            {
                lock (guard)
                {
                    bool isCurrent = PlacesOf(MatesOf(vm)).SequenceEqual(PlacesOf(mates));
                    if (isCurrent)
                    {
                        Publish(key, member);
                    }

                    return isCurrent;
                }
            },
        };
    }

    /// <summary>Listing a node that holds a copy moves that copy, so the answer must not flap.</summary>
    public IEnumerable<AvoidedNode> AvoidedBy(ProtectedVirtualMachine vm) =>
        vm.Spec.AntiAffinityGroup is null ? [] : AntiAffinity.AvoidedBy(Latest(vm), MatesOf(vm), AcceptsVms);

    public void Forget(ObjectKey vm)
    {
        lock (guard)
        {
            published.Remove(vm);
        }
    }

    private static ObjectKey KeyOf(ProtectedVirtualMachine vm) => new(vm.Metadata.Namespace, vm.Metadata.Name);

    private static IEnumerable<(string, string?, string?)> PlacesOf(GroupMember[] members) =>
        members.Where(member => member.Place is not null).Select(member => (member.Name, member.Node, member.Target));

    private bool AcceptsVms(string node) =>
        watch.Cluster.Node(node)?.Value is { } found && !found.IsDraining() && !watch.Cluster.IsExcluded(found);

    private GroupMember[] MatesOf(ProtectedVirtualMachine vm) =>
    [
        .. watch.VmsIn(vm.Metadata.Namespace).Select(other => other.Value)
            .Where(other => other.Spec.AntiAffinityGroup == vm.Spec.AntiAffinityGroup && other.Metadata.Name != vm.Metadata.Name)
            .Select(Latest).OrderBy(mate => mate.Name, StringComparer.Ordinal),
    ];

    private GroupMember Latest(ProtectedVirtualMachine vm)
    {
        lock (guard)
        {
            return published.GetValueOrDefault(KeyOf(vm)) ?? VmPlanner.MemberOf(vm.Metadata.Name, vm.Status?.Record ?? new());
        }
    }

    private void Publish(ObjectKey vm, GroupMember member)
    {
        lock (guard)
        {
            published[vm] = member;
        }
    }
}
