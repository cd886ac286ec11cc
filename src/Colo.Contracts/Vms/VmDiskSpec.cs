namespace Colo.Contracts;

public sealed record VmDiskSpec
{
    /// <summary>Name of the disk. The guest sees it as the serial number.</summary>
    [Text(20, Pattern = VolumeRules.NamePattern, Allowed = VmRules.DeviceNameAllowed)]
    public required string Name { get; init; }

    /// <summary>Name of a ReplicatedVolume in the same namespace, which takes no checkpoints. The default is VM-DISK.</summary>
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = "the name of a volume in the same namespace")]
    public string? Volume { get; init; }

    /// <summary>
    /// Size of the disk, such as 20Gi. With a size, the operator creates the volume. It stays if the VM is deleted. You can raise the size
    /// while the VM runs. The guest sees that at once.
    /// </summary>
    [Bounds(Min = "1Mi", Max = VolumeRules.MaxSize)]
    public ByteQuantity? Size { get; init; }

    /// <summary>Initial content of a new volume. Without it, the disk is empty. You can correct it until the volume is filled.</summary>
    public SourceSpec? Source { get; init; }

    /// <summary>The storage pool of a new volume. Without it, the volume is in the pool named default.</summary>
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = VolumeRules.NameAllowed)]
    public string? StoragePool { get; init; }

    /// <summary>
    /// Number of copies of the volume. You can change it while the VM runs. Without it, a new volume has 2, and an existing one keeps its
    /// number. Mode Lockstep needs 2.
    /// </summary>
    [Bounds(Min = "2", Max = "3")]
    public int? Replicas { get; init; }

    /// <summary>Limits for the guest's requests. You can change or remove them while the VM runs.</summary>
    public IoLimits? Limits { get; init; }

    /// <summary>The device that the guest sees.</summary>
    public DiskDevice Device { get; init; } = DiskDevice.Virtio;

    /// <summary>If true, the drive of a Cdrom is empty. The VM keeps the volume until you name another.</summary>
    public bool? Ejected { get; init; }

    /// <summary>If true, a Cdrom reads a volume with readOnly, which other VMs may read too. The VM's snapshots omit it.</summary>
    public bool? Shared { get; init; }

    /// <summary>Position of the disk on the guest's PCI bus. By default, a disk keeps its slot, and a new one gets the lowest.</summary>
    [Bounds(Min = "0", Max = "7")]
    public int? Slot { get; init; }

    /// <summary>The same drive with an existing volume, so without the fields that create one.</summary>
    public VmDiskSpec WithVolume(string? volume) =>
        this with { Volume = volume, Size = null, Source = null, StoragePool = null, Replicas = null, Limits = null };

    /// <summary>The disk uses only the fields that VMs of hardware version 1 had.</summary>
    internal bool FitsVersion1 => this is { Device: DiskDevice.Virtio, Volume: not null, Size: null, Source: null, StoragePool: null };
}

public enum DiskDevice
{
    /// <summary>The guest needs a driver for virtio-blk.</summary>
    Virtio,

    /// <summary>An emulated SATA disk, for a guest without that driver.</summary>
    Sata,

    /// <summary>A read-only SATA drive, for an ISO image.</summary>
    Cdrom,

    /// <summary>VMware's paravirtual SCSI controller. UEFI cannot boot from it.</summary>
    Pvscsi,

    /// <summary>The controller LSI SAS1068, which VMware calls LSI Logic SAS. UEFI cannot boot from it.</summary>
    LsiSas,

    /// <summary>An emulated IDE disk. Hardware version 3 has none.</summary>
    Ide,
}

public static class DiskDevices
{
    /// <summary>Debian builds OVMF without the drivers for SCSI controllers.</summary>
    public static bool BootsFrom(this Firmware firmware, DiskDevice device) =>
        firmware == Firmware.Bios || device is not (DiskDevice.Pvscsi or DiskDevice.LsiSas);
}

internal static class VmDiskRules
{
    public static IReadOnlyList<VmRule> All { get; } =
    [
        new("disks",
            "self.disks.all(a, self.disks.exists_one(b, a.name == b.name || (has(a.volume) && has(b.volume) && a.volume == b.volume)))",
            "must have different names and different volumes",
            s => s.Disks.All(a => s.Disks.Count(b => a.Name == b.Name || (a.Volume is not null && a.Volume == b.Volume)) == 1)),
        new("disks", "self.disks.all(d, has(d.size) || (has(d.volume) && !has(d.source) && !has(d.storagePool)))",
            "must each have a size, or else a volume without source and storagePool",
            s => s.Disks.All(d => d is { Size: not null } or { Volume: not null, Source: null, StoragePool: null })),
        new("disks", "self.disks.all(d, has(d.size) || !has(d.replicas))",
            "can set replicas only with a size. Otherwise set spec.replicas of the volume",
            s => s.Disks.All(d => d.Size is not null || d.Replicas is null)),
        new("disks", "self.disks.all(d, has(d.size) || !has(d.limits))",
            "can set limits only with a size. Otherwise set spec.limits of the volume",
            s => s.Disks.All(d => d.Size is not null || d.Limits is null)),
        new("disks", "self.protection.mode != 'Lockstep' || self.disks.all(d, !has(d.replicas) || d.replicas == 2)",
            "must have 2 replicas in mode Lockstep, because a disk must fail over to the node of the secondary VM",
            s => s.Protection.Mode != ProtectionMode.Lockstep || s.Disks.All(d => d.Replicas is null or 2)),
        new("disks", "self.disks.all(d, !has(d.ejected) || !d.ejected || d.device == 'Cdrom')", "can be ejected only with the device Cdrom",
            s => s.Disks.All(d => d.Ejected != true || d.Device == DiskDevice.Cdrom)),
        .. VolumeRules.OfSource.Select(rule => new VmRule(
            "disks",
            $"self.disks.all(d, !has(d.source) || ({rule.Cel!.Replace("self.", "d.", StringComparison.Ordinal)}))",
            $"must have valid sources: {rule.Path} {rule.Message}",
            s => s.Disks.All(d => d.Source is null || rule.Holds(new() { Size = default, Source = d.Source })))),
    ];
}
