using System.Text.Json.Serialization;

namespace Colo.Contracts;

/// <summary>A virtual machine that survives the loss of its node. Its disks are ReplicatedVolumes, and it runs on their nodes.</summary>
public sealed record ProtectedVirtualMachine
{
    public const string KindName = "ProtectedVirtualMachine";
    public const string Plural = "protectedvirtualmachines";

    /// <summary>Annotation on a VM. Replaces its UID in its default MAC addresses, so that a restored VM keeps them.</summary>
    public const string MacSeedAnnotation = "colo.dev/mac-seed";

    /// <summary>Annotation on a VM. The snapshot to which its disks are being reverted. The VM does not boot meanwhile.</summary>
    public const string RevertAnnotation = "colo.dev/reverting-to";

    /// <summary>API group and version of the object.</summary>
    public string ApiVersion { get; init; } = ReplicatedVolume.GroupVersion;

    /// <summary>Kind of the object.</summary>
    public string Kind { get; init; } = KindName;

    public required ObjectMetadata Metadata { get; init; }

    /// <summary>Desired state of the VM.</summary>
    public required VmSpec Spec { get; init; }

    /// <summary>Current state of the VM. The operator writes it.</summary>
    public VmStatus? Status { get; init; }

    /// <summary>False if a user has stopped the VM, by its spec or in the guest, or if a standby holds it.</summary>
    [JsonIgnore]
    public bool ShouldRun => Spec.Running && Status?.Record.PoweredOff != true && StandbyHold.Of(Metadata) is null;

    [JsonIgnore]
    public string MacSeed => Metadata.Annotations?.GetValueOrDefault(MacSeedAnnotation) ?? Metadata.Uid!;
}
