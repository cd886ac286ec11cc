namespace Colo.Contracts;

/// <summary>The meaning of a hardware version. A released profile never changes, because guests were installed on it.</summary>
public sealed record HardwareProfile
{
    private static readonly HardwareProfile Version1 = new()
    {
        NewestMachineType = "pc",
        MachineTypePrefix = "pc-i440fx-",
        CpuModel = CpuSpec.Version1Model,
    };

    private static readonly HardwareProfile Version2 = Version1 with
    {
        CpuModel = CpuSpec.Version2Model,
        HasScreen = true,
        HasGuestAgent = true,
        HasOffloads = true,
        HasDiskAddresses = true,
    };

    private static readonly HardwareProfile Version3 = Version2 with
    {
        NewestMachineType = "q35",
        MachineTypePrefix = "pc-q35-",
        CpuModel = CpuSpec.Version3Model,
        HasIdentity = true,
        HasFirmwareVolume = true,
        KeepsSlots = true,
    };

    private static readonly HardwareProfile[] All = [Version1, Version2, Version3];

    /// <summary>QEMU's alias for the newest version of the chipset.</summary>
    public required string NewestMachineType { get; init; }

    public required string MachineTypePrefix { get; init; }

    public required string CpuModel { get; init; }

    public bool HasScreen { get; init; }

    /// <summary>It has the agent's port, a panic device and a watchdog.</summary>
    public bool HasGuestAgent { get; init; }

    /// <summary>A VM has network offloads, and either vhost or the legacy virtio that shortens checkpoints.</summary>
    public bool HasOffloads { get; init; }

    /// <summary>Each disk has its own PCI address and can boot. So a further disk does not rename the guest's network cards.</summary>
    public bool HasDiskAddresses { get; init; }

    /// <summary>It has an SMBIOS UUID and serial number, and a generation ID.</summary>
    public bool HasIdentity { get; init; }

    /// <summary>UEFI variables and the TPM's state are on a volume.</summary>
    public bool HasFirmwareVolume { get; init; }

    /// <summary>A disk or card keeps its slot if another one is removed. Otherwise its slot is its index.</summary>
    public bool KeepsSlots { get; init; }

    public bool IsQ35 => NewestMachineType == "q35";

    /// <summary>A client may meet the version of a later release. A keeper rejects it.</summary>
    public static HardwareProfile Of(int version) => All[Math.Clamp(version, 1, All.Length) - 1];

    public bool HasMachineType(string? type) =>
        type == NewestMachineType || type?.StartsWith(MachineTypePrefix, StringComparison.Ordinal) == true;
}
