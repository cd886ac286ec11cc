using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;
using k8s.Models;
using Mode = Colo.Csi.VolumeCapability.Types.AccessMode.Types.Mode;

namespace Colo.Operator.Csi.Volumes;

/// <summary>Makes the CSI request and the PersistentVolume of a claim, with the same names as the stock provisioner.</summary>
internal static class ClaimTranslation
{
    /// <summary>The scheduler sets it on a claim whose class is WaitForFirstConsumer.</summary>
    public const string SelectedNodeAnnotation = "volume.kubernetes.io/selected-node";

    public const string ProvisionedByAnnotation = "pv.kubernetes.io/provisioned-by";

    /// <summary>The stock provisioner uses the same name, so an installation can change between the two.</summary>
    public const string Finalizer = "external-provisioner.volume.kubernetes.io/finalizer";

    private const string ReadWriteMany = "ReadWriteMany";

    /// <summary>Kubernetes still gives the old annotation precedence over the field.</summary>
    public static string ClassNameOf(Resource<Claim> claim) =>
        claim.Metadata.Annotation("volume.beta.kubernetes.io/storage-class") ?? claim.Value.Spec.StorageClassName;

    /// <summary>Returns the kind of the data source if a volume populator must handle it, such as one of CDI.</summary>
    public static string? PopulatorKindOf(ClaimSpec claim) =>
        claim.DataSourceRef is { ApiGroup: not (null or "" or "snapshot.storage.k8s.io") } source && !DataSources.IsImage(source)
            ? source.Kind
            : null;

    /// <exception cref="Grpc.Core.RpcException">The driver can never fulfil the claim with this class.</exception>
    public static VolumeOrder ToOrder(Resource<Claim> claim, V1StorageClass storageClass)
    {
        ClaimSpec spec = claim.Value.Spec;
        if (WhyUnsupported(spec, storageClass) is { } reason)
        {
            throw CsiError.Invalid(reason);
        }

        CreateVolumeRequest request = new()
        {
            Name = DriverMarks.VolumeNameOf(claim),

            // The stock provisioner ignores a claim's limit too. A size that is rounded up could never meet an equal limit.
            CapacityRange = new() { RequiredBytes = claim.Value.RequestedBytes },
            VolumeCapabilities = { spec.AccessModes.Select(mode => ToCapability(mode, FilesystemOf(spec, storageClass))) },
            Parameters = { storageClass.ParametersOrEmpty() },
        };
        request.Parameters[ClassParameters.ClaimNamespace] = claim.Key.Namespace;
        request.Parameters[ClassParameters.ClaimName] = claim.Key.Name;
        return VolumeOrder.Parse(request) with { PreferredNode = claim.Metadata.Annotation(SelectedNodeAnnotation) ?? "" };
    }

    public static JsonNode ToPersistentVolume(Resource<Claim> claim, V1StorageClass storageClass, ByteQuantity size) =>
        ToPersistentVolume(claim, storageClass, size, DriverMarks.VolumeNameOf(claim), FilesystemOf(claim.Value.Spec, storageClass));

    public static JsonNode ToPersistentVolume(
        Resource<Claim> claim, V1StorageClass storageClass, ByteQuantity size, string name, string? filesystem)
    {
        ClaimSpec spec = claim.Value.Spec;
        V1PersistentVolume persistent = new()
        {
            ApiVersion = "v1",
            Kind = StorageResources.PersistentVolumes.Kind,
            Metadata = new()
            {
                Name = name,
                Annotations = new Dictionary<string, string>(StringComparer.Ordinal) { [ProvisionedByAnnotation] = CsiDriver.Name },
                Finalizers = [Finalizer],
            },
            Spec = new()
            {
                // The kubelet passes only the first access mode to the driver.
                AccessModes = [.. spec.AccessModes.OrderByDescending(mode => mode == ReadWriteMany)],
                Capacity = new Dictionary<string, ResourceQuantity>(StringComparer.Ordinal) { ["storage"] = new(size.ToString()) },
                ClaimRef = StorageResources.Claims.ReferenceTo(claim),
                Csi = new() { Driver = CsiDriver.Name, VolumeHandle = name, FsType = filesystem },
                MountOptions = storageClass.MountOptions,
                NodeAffinity = new() { Required = new() { NodeSelectorTerms = [NodesWithDriver()] } },
                PersistentVolumeReclaimPolicy = storageClass.ReclaimPolicy,
                StorageClassName = storageClass.Metadata.Name,
                VolumeMode = spec.VolumeMode,
            },
        };
        return JsonNode.Parse(KubernetesJson.Serialize(persistent))!;
    }

    private static string? WhyUnsupported(ClaimSpec claim, V1StorageClass storageClass) =>
        claim.VolumeAttributesClassName.Length > 0 ? VolumeOrder.NoAttributesClass
        : claim.Selector is { ValueKind: JsonValueKind.Object } ? "A claim with a selector only binds to an existing PersistentVolume. "
            + "To get a new volume, create the claim again without spec.selector."
        : storageClass.AllowedTopologies is { Count: > 0 } ? "allowedTopologies is not supported, because any agent can serve a volume. "
            + "Create the StorageClass again without it. The parameter placement.nodeSelector selects the nodes of the replicas."
        : null;

    /// <summary>Null for a block volume. The kubelet applies fsGroup only if it knows that there is a filesystem.</summary>
    public static string? FilesystemOf(ClaimSpec claim, V1StorageClass storageClass) =>
        claim.VolumeMode == "Block" ? null
        : storageClass.ParametersOrEmpty().TryGetValue(ClassParameters.FilesystemType, out string? type) && type.Length > 0 ? type
        : VolumeCapabilities.Ext4;

    private static VolumeCapability ToCapability(string accessMode, string? filesystem)
    {
        VolumeCapability capability = filesystem is null ? new() { Block = new() } : new() { Mount = new() { FsType = filesystem } };
        capability.AccessMode = new()
        {
            Mode = accessMode switch
            {
                "ReadWriteOnce" => Mode.SingleNodeMultiWriter,
                "ReadWriteOncePod" => Mode.SingleNodeSingleWriter,
                "ReadOnlyMany" => Mode.MultiNodeReaderOnly,
                ReadWriteMany => Mode.MultiNodeMultiWriter,
                _ => Mode.Unknown,
            },
        };
        return capability;
    }

    /// <summary>A PersistentVolume's affinity is immutable, so it cannot be a list of nodes or the agents' selector.</summary>
    private static V1NodeSelectorTerm NodesWithDriver() =>
        new() { MatchExpressions = [new() { Key = CsiDriver.PresenceKey, OperatorProperty = "In", Values = [CsiDriver.Present] }] };
}
