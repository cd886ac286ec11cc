using System.Text.Json.Serialization;

namespace Colo.Contracts;

// This file defines the fields of a VM's spec, in the same way as ReplicatedVolumeSpec.cs. Run `make crds` after a change.

/// <summary>Desired state of a VM.</summary>
public sealed record VmSpec
{
    /// <summary>If true, the VM runs, and boots again after a failure. If you set it to false, the guest shuts down.</summary>
    public bool Running { get; init; } = true;

    /// <summary>Behaviour of the VM after its guest has powered off by itself.</summary>
    public PowerOffPolicy OnPowerOff { get; init; } = PowerOffPolicy.StayOff;

    /// <summary>Time that the guest gets to shut down before it is powered off. For evictions, a change applies at the next boot.</summary>
    [Bounds(Min = "1s", Max = "1h")]
    public Duration ShutdownTimeout { get; init; } = Duration.FromSeconds(60);

    /// <summary>
    /// VMs of a namespace with a lower number boot first, and stop last when the site shuts down. VMs without a number boot last.
    /// </summary>
    [Bounds(Min = "1", Max = "100")]
    public int? StartOrder { get; init; }

    /// <summary>Longest time for which VMs with a later startOrder wait for this one. Its guest agent can end the wait.</summary>
    [Bounds(Min = "1s", Max = "1h")]
    public Duration StartTimeout { get; init; } = Duration.FromSeconds(120);

    /// <summary>Time for which a guest with an agent may show no sign of life. It then boots again. 0 means never.</summary>
    [Bounds(Min = "15s", Max = "1h", Zero = "never")]
    public Duration HangTimeout { get; init; } = Duration.FromSeconds(120);

    /// <summary>
    /// The set of virtual devices. Version 3 has the chipset q35, an identity and lasting UEFI variables. It is the default if a field
    /// needs it. Version 2 has a screen, a guest agent's port, a panic device, a watchdog and offloads. It is the default if the VM uses
    /// cloudInit, UEFI, the pod network, or a disk with a size or another device than Virtio. Otherwise 1 is.
    /// </summary>
    [Bounds(Min = "1", Max = "3")]
    public int? HardwareVersion { get; init; }

    /// <summary>
    /// QEMU's machine type, such as pc-q35-11.0. By default, a VM keeps the type of its first boot. With q35, or pc before hardware
    /// version 3, each boot takes the newest. A change applies at the next boot.
    /// </summary>
    [Text(20, Pattern = VmRules.MachineTypePattern, Allowed = "pc or q35, or a version such as pc-i440fx-11.0 or pc-q35-11.0")]
    public string? MachineType { get; init; }

    /// <summary>The firmware that boots the guest. A change applies at the next boot.</summary>
    public Firmware Firmware { get; init; } = Firmware.Bios;

    /// <summary>If true, UEFI starts only loaders that Microsoft has signed. A change resets the keys at the next boot.</summary>
    public bool SecureBoot { get; init; }

    /// <summary>If true, the guest has a TPM 2.0. A change applies at the next boot.</summary>
    public bool Tpm { get; init; }

    /// <summary>
    /// Name of the volume with the UEFI variables and the state of the TPM. The operator creates it, and it stays if the VM is deleted.
    /// The default is VM-firmware.
    /// </summary>
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = "the name of a volume in the same namespace")]
    public string? FirmwareVolume { get; init; }

    /// <summary>The UUID in SMBIOS. The default is derived from the VM's UID. A restored VM keeps it, and a clone gets a new one.</summary>
    [Text(36, Pattern = "^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$", Allowed = "a UUID in five groups of hexadecimal digits")]
    public string? Uuid { get; init; }

    /// <summary>The serial number in SMBIOS. The default is the UUID.</summary>
    [Text(64, Pattern = "^[A-Za-z0-9][-A-Za-z0-9_. ]*$", Allowed = "letters, digits, spaces, '-', '_' or '.'")]
    public string? Serial { get; init; }

    /// <summary>The guest's operating system. A change of its hardware applies at the next boot.</summary>
    public GuestOS GuestOS { get; init; } = GuestOS.Other;

    /// <summary>The time zone of a Windows guest, which expects local time in its hardware clock. The default is UTC.</summary>
    [Text(63, Pattern = "^[A-Za-z][-A-Za-z0-9_+/]*$", Allowed = "the name of a time zone, such as Europe/Berlin")]
    public string? TimeZone { get; init; }

    /// <summary>The virtual processor. A change applies at the next boot.</summary>
    public CpuSpec Cpu { get; init; } = new();

    /// <summary>
    /// Memory of the guest, such as 2Gi. In mode Lockstep, each of the two nodes needs twice as much. A change applies at the next boot.
    /// </summary>
    [Bounds(Min = "16Mi", Max = "1Ti")]
    public required ByteQuantity Memory { get; init; }

    /// <summary>The disks. The VM boots from the first one that is bootable. Hardware version 1 tries only the first.</summary>
    [Items(Min = 1, Max = VmRules.MaxGuestDisks)]
    public required IReadOnlyList<VmDiskSpec> Disks { get; init; }

    /// <summary>The network interfaces. One that names no bridge and no networkAttachmentDefinition is on the pod network.</summary>
    [Items(Max = VmRules.MaxNetworks)]
    public IReadOnlyList<VmNetworkSpec> Networks { get; init; } = [];

    /// <summary>Type of the Service that the VM gets if it has ports. You can change it while the VM runs.</summary>
    public VmServiceType ServiceType { get; init; } = VmServiceType.ClusterIP;

    /// <summary>Data for cloud-init in the guest. A change applies when the VM is started or restarted.</summary>
    public CloudInitSpec? CloudInit { get; init; }

    /// <summary>Behaviour of the VM if its node is lost.</summary>
    public ProtectionSpec Protection { get; init; } = new();

    /// <summary>
    /// The VMs of a namespace with the same name here run on different nodes. A failover may put them together. They then part again
    /// without a reboot. You can change it while the VM runs.
    /// </summary>
    [Text(63, Pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$", Allowed = "lower-case letters, digits or '-', with no '-' at either end")]
    public string? AntiAffinityGroup { get; init; }

    /// <summary>Live migration, which a drain, an evacuation or `kubectl colo vm migrate` starts.</summary>
    public MigrationSpec Migration { get; init; } = new();

    /// <summary>The hardware version with its default. A manifest that was written for version 1 keeps its hardware.</summary>
    [JsonIgnore]
    public int EffectiveHardwareVersion => HardwareVersion ?? (NeedsVersion3 ? 3 : FitsVersion1 ? 1 : 2);

    [JsonIgnore]
    public HardwareProfile Profile => HardwareProfile.Of(EffectiveHardwareVersion);

    /// <summary>The disks whose volumes belong to the VM, and after them the <see cref="FirmwareDisk"/> if it has one.</summary>
    [JsonIgnore]
    public IReadOnlyList<VmDiskSpec> AllDisks =>
    [
        .. Disks.Where(disk => disk.Shared != true),
        .. Profile.HasFirmwareVolume && (Firmware == Firmware.Uefi || Tpm)
            ? [new() { Name = FirmwareDisk.Name, Volume = FirmwareVolume, Size = new(FirmwareDisk.Bytes) }]
            : Array.Empty<VmDiskSpec>(),
    ];

    [JsonIgnore]
    public IEnumerable<VmDiskSpec> SharedCds => Disks.Where(disk => disk.Shared == true);

    [JsonIgnore]
    public string EffectiveCpuModel => Cpu.Model ?? Profile.CpuModel;

    /// <summary>The timeout of a migration with its default.</summary>
    [JsonIgnore]
    public TimeSpan CopyTimeout =>
        Migration.Timeout?.Value ?? (MigrationSpec.TimePerGibibyte * Math.Ceiling(Memory.Bytes / (double)(1 << 30)));

    internal bool NeedsVersion3 => GuestOS == GuestOS.Windows || SecureBoot || Tpm || (FirmwareVolume ?? Uuid ?? Serial) is not null;

    private bool FitsVersion1 =>
        CloudInit is null && Firmware == Firmware.Bios
        && Disks.All(disk => disk.FitsVersion1) && !Networks.Any(network => network.IsPodNetwork);

    /// <param name="disk">One of <see cref="AllDisks"/>.</param>
    public VmSpec WithVolume(VmDiskSpec disk, string volume) => IsFirmwareDisk(disk)
        ? this with { FirmwareVolume = volume }
        : this with { Disks = [.. Disks.Select(each => each.Name == disk.Name ? each with { Volume = volume } : each)] };

    public bool IsFirmwareDisk(VmDiskSpec disk) => Profile.HasFirmwareVolume && disk.Name == FirmwareDisk.Name;
}

public enum GuestOS
{
    /// <summary>Linux, or any other system.</summary>
    Other,

    /// <summary>The guest gets the features of Hyper-V, a hardware clock in local time, and more time for VSS.</summary>
    Windows,
}

public enum PowerOffPolicy
{
    /// <summary>The VM stays off until you start it.</summary>
    StayOff,

    /// <summary>The VM boots again.</summary>
    Restart,
}

public enum Firmware
{
    /// <summary>SeaBIOS.</summary>
    Bios,

    /// <summary>OVMF.</summary>
    Uefi,
}

public sealed record CpuSpec
{
    public const string Version1Model = "qemu64";

    /// <summary>The keeper defines this model. It runs on processors of Intel and AMD.</summary>
    public const string Version2Model = "x86-64-v2";

    /// <summary>The same with AVX2, as Haswell and Zen have it.</summary>
    public const string Version3Model = "x86-64-v3";

    /// <summary>Number of virtual processors.</summary>
    [Bounds(Min = "1", Max = "64")]
    public int Cores { get; init; } = 1;

    /// <summary>
    /// A CPU model of QEMU that both nodes support, such as Skylake-Server-v4 or EPYC-v4. The default for the hardware versions 1, 2 and 3
    /// is qemu64, x86-64-v2 and x86-64-v3.
    /// </summary>
    [Text(63, Pattern = "^[A-Za-z0-9][-A-Za-z0-9_.]*$", Allowed = "the name of a CPU model of QEMU")]
    public string? Model { get; init; }

    [JsonIgnore]
    public bool DependsOnNode => Model is "host" or "max";
}

public sealed record ProtectionSpec
{
    /// <summary>Level of protection. You can change it while the VM runs, unless it has booted in mode Restart with network offloads.</summary>
    public ProtectionMode Mode { get; init; } = ProtectionMode.Restart;

    /// <summary>If true, a VM of mode Lockstep runs without its secondary VM. It is restarted if its node is lost.</summary>
    public bool Suspended { get; init; }

    /// <summary>Longest time between two checkpoints in mode Lockstep. A packet that the guest sends causes one sooner.</summary>
    [Bounds(Min = "10ms", Max = "1m")]
    public Duration CheckpointInterval { get; init; } = Duration.FromSeconds(1);

    /// <summary>
    /// If true, a packet leaves without a checkpoint if both VMs have sent it. That is faster, but QEMU does not compare some answers to a
    /// client that reuses its port, so a failover can lose writes that they confirmed. A change replaces the secondary VM.
    /// </summary>
    public bool ComparePackets { get; init; }

    /// <summary>
    /// Time for which the secondary VM may be silent before the primary VM continues without it. The loss of the primary's node is decided
    /// by the volumes, with their own spec.failover. Their heartbeatTimeout also applies to the secondary's node, if it is below 3s.
    /// </summary>
    [Bounds(Min = "1s", Max = "5m")]
    public Duration HeartbeatTimeout { get; init; } = Duration.FromSeconds(3);
}

public enum ProtectionMode
{
    /// <summary>The VM boots again on the other node of its disks.</summary>
    Restart,

    /// <summary>A secondary VM runs on the other node and continues. Open TCP connections survive.</summary>
    Lockstep,
}
