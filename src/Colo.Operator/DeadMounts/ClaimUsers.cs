using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes.Consumers;
using k8s;
using k8s.Models;

namespace Colo.Operator.DeadMounts;

/// <summary>A pod that must be replaced if a mount is dead.</summary>
/// <param name="MountedBy">The UID of the pod that has the mount. For a hotplugged disk of KubeVirt, that is not the VM's own pod.</param>
/// <param name="Claim">Null: the claim no longer exists.</param>
internal sealed record ClaimUser(string MountedBy, V1ObjectReference Pod, V1ObjectReference? Claim, bool HasController, bool IsEnding)
{
    public ObjectKey Key => new(Pod.NamespaceProperty, Pod.Name);
}

/// <summary>Finds and deletes the pods that use a volume on one node. So an agent's report cannot affect any other pod.</summary>
internal sealed class ClaimUsers(IKubernetes api, PodChecker checker, TimeProvider time)
{
    private readonly ResourceClient<Pod> pods = new(api, Pods.Type, time);
    private readonly ResourceClient<Claim> claims = new(api, StorageResources.BareClaims, time);

    public async Task<IReadOnlyList<ClaimUser>> FindAsync(Resource<ReplicatedVolume> volume, string node, CancellationToken token)
    {
        if (await checker.ClaimOfAsync(volume, token) is not { } key)
        {
            return [];
        }

        V1ObjectReference? claim = await claims.FindAsync(key, token) is { } found ? claims.Type.ReferenceTo(found) : null;
        List<(ClaimUser User, string Owner)> users = [];
        Dictionary<string, ClaimUser> launchers = new(StringComparer.Ordinal);
        ResourceList<Pod> onNode =
            await pods.SelectAsync(Pods.OnNode(node, key.Namespace), pod => pod.IsLauncher() || PodChecker.Uses(pod, key.Name), token);
        foreach (Resource<Pod> pod in onNode.Items)
        {
            V1OwnerReference? controller = pod.Controller();
            ClaimUser user = new(pod.Uid, Pods.Type.ReferenceTo(pod), claim, controller is { Kind: not "Pod" }, pod.IsBeingDeleted);
            if (controller?.Kind == "VirtualMachineInstance")
            {
                launchers[pod.Uid] = user;
            }

            if (PodChecker.Uses(pod, key.Name))
            {
                users.Add((user, user.IsEnding ? "" : controller?.Uid ?? ""));
            }
        }

        // QEMU keeps a hotplugged disk open, so a new hotplug pod would not help the VM.
        return [.. users.Select(u => launchers.GetValueOrDefault(u.Owner, u.User) with { MountedBy = u.User.MountedBy })];
    }

    /// <summary>Keeps the pod's grace period. Its kubelet lives, and its other volumes may work.</summary>
    public Task DeleteAsync(ClaimUser user, CancellationToken token) => pods.DeleteAsync(user.Key, user.Pod.Uid, token);
}
