using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Consumers;
using Colo.Operator.Options;
using Colo.Operator.Provisioning;
using k8s;
using k8s.Models;

namespace Colo.Operator.LostNodes;

/// <param name="Obstacle">The reason why the pod must stay. Null: it may be deleted.</param>
internal sealed record StrandedPod(Resource<Pod> Pod, string? Obstacle);

/// <summary>Finds the pods of a lost node that use our volumes. It reads them on demand and caches nothing.</summary>
internal sealed class StrandedPods(IKubernetes api, ClusterWatch cluster, OperatorOptions options, TimeProvider time)
{
    /// <summary>A node runs at most 110 pods by default.</summary>
    private const int PageSize = 128;

    private readonly ResourceClient<Pod> pods = new(api, Pods.Type, time);
    private readonly ResourceClient<Claim> claims = new(api, StorageResources.Claims, time);
    private readonly ResourceClient<V1PersistentVolume> volumes = new(api, StorageResources.PersistentVolumes, time);
    private readonly ResourceClient<V1CSIDriver> drivers = new(api, new("storage.k8s.io", "v1", "csidrivers"), time);

    public async Task<IReadOnlyList<StrandedPod>> OnAsync(string node, CancellationToken token)
    {
        List<StrandedPod> found = [];
        await foreach (Resource<Pod> pod in pods.EnumerateAsync(Pods.OnNode(node, inNamespace: null), PageSize, token))
        {
            if (WaitsForKubelet(pod) && await ExamineAsync(pod, node, token) is { } stranded)
            {
                found.Add(stranded);
            }
        }

        return found;
    }

    /// <summary>
    /// A pod that is being deleted waits until its volumes are unmounted, even if it has finished. Without a grace period, only finalizers
    /// keep it.
    /// </summary>
    private static bool WaitsForKubelet(Resource<Pod> pod) =>
        pod.Metadata.DeletionGracePeriodSeconds is { } seconds ? seconds > 0 : !pod.Value.HasFinished;

    /// <summary>Null: the pod uses none of our volumes.</summary>
    private async Task<StrandedPod?> ExamineAsync(Resource<Pod> pod, string node, CancellationToken token)
    {
        string? obstacle = PodMobility.Obstacle(pod);
        bool usesOurs = false;
        foreach (string claim in pod.Claims())
        {
            V1PersistentVolumeSpec? volume = await VolumeOfAsync(new(pod.Key.Namespace, claim), token);
            if (volume is { Csi: { Driver: CsiDriver.Name, VolumeHandle: var name } })
            {
                // If the volume cannot fail over, the pod is best off where its data is.
                usesOurs = true;
                obstacle ??= cluster.Volume(new(options.Namespace, name))?.Value.Status?.CurrentPrimary is { } primary && primary != node
                    ? null
                    : $"the volume of its claim {claim} has not failed over";
            }
            else if (obstacle is null && !await IsUnattachedAsync(volume, token))
            {
                obstacle = $"its claim {claim} has a volume of another driver, which may be attached to the node";
            }
        }

        return usesOurs ? new(pod, obstacle) : null;
    }

    private async Task<V1PersistentVolumeSpec?> VolumeOfAsync(ObjectKey claim, CancellationToken token) =>
        (await claims.FindAsync(claim, token))?.Value.Spec.VolumeName is { Length: > 0 } name
            ? (await volumes.FindAsync(new("", name), token))?.Value.Spec
            : null;

    /// <summary>A driver without a CSIDriver object needs attaching.</summary>
    private async Task<bool> IsUnattachedAsync(V1PersistentVolumeSpec? volume, CancellationToken token) =>
        volume?.Nfs is not null
        || (volume?.Csi is { } csi && (await drivers.FindAsync(new("", csi.Driver), token))?.Value.Spec.AttachRequired == false);
}
