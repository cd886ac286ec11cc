using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s.Models;

namespace Colo.Operator.LostNodes;

/// <summary>Decides whether the deletion of a pod would safely start it on another node.</summary>
internal static class PodMobility
{
    /// <summary>Claims, and the sources that Kubernetes never attaches to a node. "csi" is an inline volume.</summary>
    private static readonly string[] AllowedSources =
    [
        "persistentVolumeClaim", "ephemeral",
        "configMap", "secret", "projected", "downwardAPI", "emptyDir", "hostPath", "image", "csi", "nfs",
    ];

    /// <summary>Null: the pod itself allows it. Its claims are checked separately.</summary>
    public static string? Obstacle(Resource<Pod> pod)
    {
        V1OwnerReference? controller = pod.Controller();
        return controller is null or { Kind: "DaemonSet" or "Node" } ? "no controller would start it on another node"
            : pod.Value.Spec.Tolerations.Any(t => t is { Key: null or "" or LostNodeTaint.Key, Effect: null or "" or LostNodeTaint.Effect })
                ? $"it tolerates the taint {LostNodeTaint.Key}, so it could be scheduled to this node again"
            : pod.Value.Spec.Volumes.FirstOrDefault(v => !AllowedSources.Any(v.ContainsKey)) is { } volume
                ? $"its volume {volume["name"]} may be attached to the node"
            : null;
    }
}
