using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Operator.Cluster;

/// <summary>The part of a pod that the operator reads. It has no quantities, whose parsing a tenant could make arbitrarily slow.</summary>
internal sealed record Pod(PodSpec Spec, PodStatus? Status = null)
{
    public bool HasFinished => Status?.Phase is "Succeeded" or "Failed";
}

internal sealed record PodStatus(string? Phase);

internal sealed record PodSpec
{
    public string? NodeName { get; init; }

    /// <summary>Each has a name, and one member that is named after its source.</summary>
    public IReadOnlyList<JsonObject> Volumes { get; init; } = [];

    public IReadOnlyList<PodToleration> Tolerations { get; init; } = [];
}

internal sealed record PodToleration(string? Key, string? Effect);

internal static class Pods
{
    /// <summary>Kubernetes' limit for the name of a claim.</summary>
    public const int MaxClaimNameLength = 253;

    public static ResourceType<Pod> Type { get; } = new("", "v1", "pods", JsonSerializerOptions.Web)
    {
        Kind = "Pod",

        // Kubernetes allows 256 KiB of annotations.
        MaxObjectBytes = 512 << 10,
        Omitted =
        [
            "metadata.finalizers", "spec.affinity", "spec.containers", "spec.initContainers", "spec.ephemeralContainers",
            "status.conditions", "status.containerStatuses", "status.initContainerStatuses",
        ],
    };

    public static ResourceType<JsonObject> Budgets { get; } = new("policy", "v1", "poddisruptionbudgets") { Kind = "PodDisruptionBudget" };

    public static V1OwnerReference? Controller(this Resource<Pod> pod) =>
        pod.Metadata.OwnerReferences?.FirstOrDefault(owner => owner.Controller == true);

    /// <summary>The API server answers this from an index.</summary>
    /// <param name="inNamespace">Null: all namespaces.</param>
    public static ListOptions OnNode(string node, string? inNamespace) =>
        new() { Namespace = inNamespace, FieldSelector = $"spec.nodeName={node}" };

    /// <summary>
    /// Kubernetes names the claim of an ephemeral volume after the pod and the volume. It accepts any text as a claim's name in a pod, so
    /// names that no claim can have are left out.
    /// </summary>
    public static IEnumerable<string> Claims(this Resource<Pod> pod) => pod.Value.Spec.Volumes
        .Select(v => v.ContainsKey("ephemeral") ? $"{pod.Key.Name}-{v["name"]}" : (string?)v["persistentVolumeClaim"]?["claimName"])
        .OfType<string>()
        .Where(name => name.Length is > 0 and <= MaxClaimNameLength && char.IsAsciiLetterOrDigit(name[0])
            && name.All(c => char.IsAsciiLetterOrDigit(c) || c is '-' or '.'));
}
