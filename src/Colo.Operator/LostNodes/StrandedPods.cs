using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Colo.Operator.Volumes.Consumers;
using k8s;
using k8s.Models;

namespace Colo.Operator.LostNodes;

/// <summary>One pod, or all pods of a KubeVirt VM. They stay or leave together.</summary>
/// <param name="Pods">In the order of their deletion.</param>
/// <param name="Obstacle">The reason why the pods must stay. Null: they may be deleted.</param>
internal sealed record StrandedWorkload(IReadOnlyList<Resource<Pod>> Pods, string? Obstacle);

/// <summary>Finds the pods of a lost node that use our volumes. It reads them on demand and caches nothing.</summary>
internal sealed class StrandedPods(IKubernetes api, ClusterWatch cluster, OperatorOptions options, TimeProvider time)
{
    private readonly ResourceClient<Pod> pods = new(api, Pods.Type, time);
    private readonly ResourceClient<Claim> claims = new(api, StorageResources.BareClaims, time);
    private readonly ResourceClient<V1PersistentVolume> volumes = new(api, StorageResources.PersistentVolumes, time);
    private readonly ResourceClient<V1CSIDriver> drivers = new(api, new("storage.k8s.io", "v1", "csidrivers"), time);

    public async Task<IReadOnlyList<StrandedWorkload>> OnAsync(string node, CancellationToken token)
    {
        (IReadOnlyList<Resource<Pod>> listed, _, UnknownObjects unknown) = await pods.SelectAsync(
            Pods.OnNode(node, inNamespace: null), pod => WaitsForKubelet(pod) || (pod.IsLauncher() && !pod.IsBeingDeleted), token);
        List<StrandedWorkload> found = [];
        foreach (Resource<Pod>[] workload in KubeVirtPods.ByInstance(listed).SelectMany(g => g.Key is null ? g.Chunk(1) : [InOrder(g)]))
        {
            if (await ExamineAsync(workload, node, token) is { } stranded)
            {
                // An unknown pod may belong to the same VM, and have a volume that cannot move.
                found.Add(workload[0].MayBelongToVm() && unknown.AnyIn(workload[0].Key.Namespace)
                    ? stranded with { Obstacle = stranded.Obstacle ?? "the operator cannot read all pods of its namespace on this node" }
                    : stranded);
            }
        }

        return found;
    }

    /// <summary>
    /// KubeVirt restarts a VM only when no launcher is left on its node, not even a finished one. The hotplug pod goes last. Otherwise
    /// KubeVirt creates another one, cannot trace it to the VM without the launcher, and ignores the VM while it waits for that pod.
    /// </summary>
    private static Resource<Pod>[] InOrder(IEnumerable<Resource<Pod>> vm) =>
        [.. vm.OrderByDescending(pod => pod.IsLauncher()).ThenByDescending(pod => pod.Value.HasFinished)];

    /// <summary>
    /// A pod that is being deleted waits until its volumes are unmounted, even if it has finished. Without a grace period, only finalizers
    /// keep it.
    /// </summary>
    private static bool WaitsForKubelet(Resource<Pod> pod) =>
        pod.Metadata.DeletionGracePeriodSeconds is { } seconds ? seconds > 0 : !pod.Value.HasFinished;

    /// <summary>Null: the pods use none of our volumes.</summary>
    private async Task<StrandedWorkload?> ExamineAsync(Resource<Pod>[] workload, string node, CancellationToken token)
    {
        // A finished launcher may name claims that its VM no longer has.
        Resource<Pod>[] current = Array.FindAll(workload, WaitsForKubelet) is [_, ..] waiting ? waiting : workload;
        string? obstacle = current.Select(PodMobility.Obstacle).FirstOrDefault(o => o is not null);
        bool usesOurs = false;
        foreach (string claim in current.SelectMany(pod => pod.Claims()).Distinct(StringComparer.Ordinal))
        {
            V1PersistentVolumeSpec? volume = await VolumeOfAsync(new(workload[0].Key.Namespace, claim), token);
            if (volume is { Csi: { Driver: CsiDriver.Name, VolumeHandle: var name } })
            {
                // If the volume cannot fail over, the pod is best off where its data is.
                usesOurs = true;
                obstacle ??= cluster.Volume(new(options.Namespace, name))?.Value.Status?.CurrentPrimary is { } primary && primary != node
                    ? null
                    : $"the volume of its claim {claim} has not failed over";
            }
            else if (obstacle is null && !await IsShareableAsync(volume, token))
            {
                obstacle = $"its claim {claim} has a volume of another driver, which may be attached to the node";
            }
        }

        return usesOurs ? new(workload, obstacle) : null;
    }

    /// <summary>Null if it is missing or unreadable. One tenant's claim must not keep the pods of others on the node.</summary>
    private async Task<V1PersistentVolumeSpec?> VolumeOfAsync(ObjectKey claim, CancellationToken token)
    {
        ApiErrorKind[] unusable = [ApiErrorKind.NotFound, ApiErrorKind.TooLong, ApiErrorKind.Malformed];
        return (await claims.GetAsync(claim, token).OrNullAsync(unusable))?.Value.Spec.VolumeName is { Length: > 0 } name
            ? (await volumes.GetAsync(new("", name), token).OrNullAsync(unusable))?.Value.Spec
            : null;
    }

    /// <summary>
    /// A pod on an isolated node keeps running, and nothing fences a volume of another driver. So that volume must be a filesystem
    /// for several nodes. A driver without a CSIDriver object needs attaching.
    /// </summary>
    private async Task<bool> IsShareableAsync(V1PersistentVolumeSpec? volume, CancellationToken token) =>
        volume?.Nfs is not null
        || (volume is { Csi: { } csi, VolumeMode: not "Block", AccessModes: { } modes }
            && modes.Any(mode => mode is "ReadWriteMany" or "ReadOnlyMany")
            && (await drivers.FindAsync(new("", csi.Driver), token))?.Value.Spec.AttachRequired == false);
}
