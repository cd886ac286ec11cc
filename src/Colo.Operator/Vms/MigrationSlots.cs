using Colo.Kubernetes;

namespace Colo.Operator.Vms;

/// <summary>Limits the migrations from each node. Each namespace has its own slots, because a tenant can make a migration slow.</summary>
internal sealed class MigrationSlots
{
    /// <summary>More would share the same link, and give each guest longer to change its memory.</summary>
    private const int PerNodeAndNamespace = 2;

    private readonly Lock guard = new();
    private readonly Dictionary<ObjectKey, string> nodes = [];

    public bool TryReserve(ObjectKey vm, string node)
    {
        lock (guard)
        {
            bool isFree = nodes.Count(other => other.Key != vm && other.Key.Namespace == vm.Namespace && other.Value == node)
                < PerNodeAndNamespace;
            Set(vm, isFree ? node : null);
            return isFree;
        }
    }

    /// <param name="node">The node from which the stored record migrates the VM, or null.</param>
    public void Set(ObjectKey vm, string? node)
    {
        lock (guard)
        {
            if (node is null)
            {
                nodes.Remove(vm);
            }
            else
            {
                nodes[vm] = node;
            }
        }
    }
}
