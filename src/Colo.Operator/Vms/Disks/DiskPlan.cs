using Colo.Contracts;
using Colo.Control;

namespace Colo.Operator.Vms.Disks;

/// <summary>The operator's next step for the volume of a disk that has a size.</summary>
internal sealed record DiskPlan
{
    public ReplicatedVolume? Create { get; private init; }

    public ReplicatedVolumeSpec? Update { get; private init; }

    /// <summary>The volume may hold the guest's data, or has held it.</summary>
    public bool IsUsed { get; private init; }

    public VmReason? Obstacle { get; private init; }

    /// <summary>Explains a field of the disk that has no effect.</summary>
    public string? Warning { get; private init; }

    /// <param name="first">The volume of the VM's first disk, or null.</param>
    public static DiskPlan Of(ProtectedVirtualMachine vm, VmDiskSpec disk, ReplicatedVolume? volume, ReplicatedVolume? first = null)
    {
        if (vm.NewVolumeFor(disk, first) is not { Metadata.Name: var name } wanted)
        {
            return new();
        }

        DiskPlan plan = new() { IsUsed = vm.Metadata.Annotations?.GetValueOrDefault(VmVolumes.UsedPrefix + disk.Name) == name };
        return volume switch
        {
            _ when vm.NameConflictOf(disk, volume) is { } conflict =>
                plan with { Obstacle = new(VmStatusReason.VolumeNameTaken, conflict) },
            null when plan.IsUsed => plan with
            {
                Obstacle = new(
                    VmStatusReason.VolumeMissing,
                    $"the volume {name} held the disk {disk.Name}, but does not exist now. Restore it, or have it created again with "
                    + $"`kubectl annotate pvm -n {vm.Metadata.Namespace} {vm.Metadata.Name} {VmVolumes.UsedPrefix}{disk.Name}-`"),
            },

            // It takes the settings of that volume, whose absence keeps the VM from booting.
            null when first is null && vm.Spec.IsFirmwareDisk(disk) => plan,
            null => plan with { Create = wanted, Obstacle = new(VmStatusReason.VolumeNotReady, $"the volume {name} is being created") },
            { Metadata.DeletionTimestamp: not null } => plan,
            _ => plan.ForExisting(
                first is not null && vm.Spec.IsFirmwareDisk(disk) ? disk with { Replicas = wanted.Spec.Replicas } : disk,
                wanted.Spec, volume, volume.WasCreatedFor(vm, disk)),
        };
    }

    private DiskPlan ForExisting(VmDiskSpec disk, ReplicatedVolumeSpec wanted, ReplicatedVolume volume, bool isOwn)
    {
        string name = volume.Metadata.Name;
        (ReplicatedVolumeSpec spec, ReplicatedVolumeStatus status) = (volume.Spec, volume.Status ?? new());
        bool lacksContent = status is { RecordRevision: null, AdoptedUid: null } or { RecordFill.State: not FillState.Complete };
        long leastBytes = isOwn && LacksRoom(status) ? Math.Max(status.Size?.Bytes ?? 0, status.MinSizeBytes ?? 0) : spec.Size.Bytes;
        ReplicatedVolumeSpec next = spec with
        {
            Size = new(Math.Max(wanted.Size.Bytes, leastBytes)),
            Replicas = disk.Replicas ?? spec.Replicas,
            Limits = isOwn ? disk.Limits : disk.Limits ?? spec.Limits,

            // A volume that was used and now lacks its content is being restored.
            Source = isOwn && lacksContent && !IsUsed ? wanted.Source : spec.Source,
        };
        string? kept = disk.Source is not null && disk.Source != next.Source ? "content"
            : disk.StoragePool is not null && disk.StoragePool != next.StoragePool ? $"storage pool {next.StoragePool}"
            : wanted.Size != next.Size ? $"size of {next.Size}"
            : null;
        return this with
        {
            IsUsed = IsUsed || status.Conditions.Any(c => c is { Type: ConditionType.Ready, Status: "True" }),
            Update = next == spec ? null : next,
            Obstacle = next == spec ? null : new(VmStatusReason.VolumeNotReady, $"the volume {name} is being changed"),
            Warning = kept is null ? null : $"The volume {name} keeps its {kept}. For a new disk, give {disk.Name} another volume",
        };
    }

    /// <summary>A size for which there is no room can be taken back.</summary>
    private static bool LacksRoom(ReplicatedVolumeStatus status) => status.Conditions.Any(c => c.Type == ConditionType.SpecApplied
        && c.Reason == (status.RecordRevision is null ? UnappliedSpec.NoPlacement : UnappliedSpec.CannotGrow));
}
