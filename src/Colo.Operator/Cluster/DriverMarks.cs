using Colo.Contracts;
using Colo.Control;
using Colo.Csi;
using Colo.Kubernetes;

namespace Colo.Operator.Cluster;

/// <summary>The name, labels and annotation that the CSI driver gives to the volume of a claim.</summary>
internal static class DriverMarks
{
    /// <summary>Annotation on a volume. <c>NAMESPACE/NAME</c> of its claim.</summary>
    public const string ClaimAnnotation = "colo.dev/claim";

    /// <summary>Label on a volume. Marks a new volume until its PersistentVolume exists.</summary>
    public const string ProvisioningLabel = "colo.dev/provisioning";

    public static string VolumeNameOf(Resource<Claim> claim) => "pvc-" + claim.Uid;

    /// <summary>The namespace of the claim of a volume or snapshot, or null. Elsewhere, a tenant could choose the annotation.</summary>
    public static string? ClaimNamespaceOf<T>(Resource<T> resource, string operatorNamespace) =>
        resource.Key.Namespace == operatorNamespace && resource.Metadata.Annotation(ClaimAnnotation)?.Split('/') is [[_, ..] space, _]
            ? space
            : null;

    public static bool IsCreatedByDriver(ReplicatedVolume volume) =>
        volume.Metadata.Labels?.GetValueOrDefault(ProvisionedVolume.Label) == CsiDriver.Name;

    public static bool IsProvisioning(Resource<ReplicatedVolume> volume) => volume.Metadata.Labels?.ContainsKey(ProvisioningLabel) == true;
}
