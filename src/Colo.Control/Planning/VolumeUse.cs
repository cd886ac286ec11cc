using Colo.Contracts;

namespace Colo.Control;

/// <summary>Everything that needs a volume. Each step that destroys or overwrites its data asks this first.</summary>
public sealed record VolumeUse
{
    public static readonly VolumeUse None = new();

    /// <summary>The nodes whose pods use it.</summary>
    public IReadOnlyCollection<string> PodNodes { get; init; } = [];

    public bool HasPersistentVolume { get; init; }

    /// <summary>The name of a VM that has it as a disk, running or stopped.</summary>
    public string? Vm { get; init; }

    public bool VmRuns { get; init; }

    /// <summary>An NBD client has it open.</summary>
    public bool HasGuest { get; init; }

    /// <summary>The name of a volume that is still being filled from it.</summary>
    public string? CloneName { get; init; }

    /// <summary>Set while snapshots need its copies. It completes the sentence "The deletion waits until".</summary>
    public string? Snapshots { get; init; }

    /// <summary>The caller does not know all VMs, so one of them may need it.</summary>
    public bool MayHaveVm { get; init; }

    /// <summary>Completes the sentence "The deletion waits until". Null if the data may be deleted.</summary>
    public string? AgainstDeletion => string.Join(", and until ", Holds.OfType<string>()) is [_, ..] all ? all : null;

    /// <summary>Why the content must not be replaced, or null. PersistentVolumes, snapshots and stopped VMs outlive a revert.</summary>
    public string? AgainstRevert =>
        VmRuns ? $"the volume is in use by the VM {Vm}. Stop that first"
        : PodNodes.Count > 0 || HasGuest ? "the volume is in use. Stop its pod, VM or guest first"
        : CloneName is not null ? $"the volume is in use by its clone {CloneName}. Wait until that is filled, or delete it"
        : null;

    private string?[] Holds =>
    [
        HasPersistentVolume ? "its claim and its PersistentVolume are deleted" : null,
        PodNodes.Count > 0 ? $"no pod on {string.Join(" and ", PodNodes)} uses the volume" : null,
        Vm is not null ? $"the VM {Vm} is deleted, or no longer has this disk" : HasGuest ? "its NBD guest has disconnected" : null,
        CloneName is not null ? $"it is copied to {CloneName}, or that volume is deleted" : null,
        Snapshots,
        MayHaveVm ? "the operator can read all VMs of its namespace. Its log names those that it cannot read" : null,
    ];

    /// <summary>
    /// False if the volume's deletion is older than the VM. Such a VM must not write to a disk that would be deleted after it.
    /// </summary>
    public static bool IsKeptFor(ReplicatedVolume volume, ObjectMetadata? vm) =>
        volume.Metadata.DeletionTimestamp is not { } deleted
        || (vm?.CreationTimestamp < deleted && volume.Status is not { Phase: VolumePhase.Deleting });
}
