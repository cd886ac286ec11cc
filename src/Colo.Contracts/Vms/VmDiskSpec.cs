namespace Colo.Contracts;

public sealed record VmDiskSpec
{
    /// <summary>Name of the disk. The guest sees it as the serial number.</summary>
    [Text(20, Pattern = VolumeRules.NamePattern, Allowed = VmRules.DeviceNameAllowed)]
    public required string Name { get; init; }

    /// <summary>Name of a ReplicatedVolume in the same namespace. It must not take checkpoints of its own.</summary>
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = "the name of a volume in the same namespace")]
    public required string Volume { get; init; }

    /// <summary>The device that the guest sees.</summary>
    public DiskDevice Device { get; init; } = DiskDevice.Virtio;

    /// <summary>The disk uses only the fields that VMs of hardware version 1 had.</summary>
    internal bool FitsVersion1 => Device == DiskDevice.Virtio;
}

public enum DiskDevice
{
    /// <summary>The guest needs a driver for virtio-blk.</summary>
    Virtio,

    /// <summary>An emulated SATA disk, for a guest without that driver.</summary>
    Sata,

    /// <summary>A read-only SATA drive, for an ISO image.</summary>
    Cdrom,
}

internal static class VmDiskRules
{
    public static IReadOnlyList<VmRule> All { get; } =
    [
        new("disks", "self.disks.all(a, self.disks.exists_one(b, a.name == b.name || a.volume == b.volume))",
            "must have different names and different volumes",
            s => s.Disks.All(a => s.Disks.Count(b => a.Name == b.Name || a.Volume == b.Volume) == 1)),
    ];
}
