using System.Text.Json.Serialization;

namespace Colo.Contracts;

/// <summary>Current state of a VM.</summary>
public sealed record VmStatus
{
    /// <summary>Summary of the VM's state. It is not updated while no operator runs.</summary>
    public VmPhase Phase { get; init; }

    /// <summary>Machine-readable reason for the phase, such as NeedsSecondNode.</summary>
    public string Reason { get; init; } = "";

    /// <summary>Explanation of the phase, such as "Not protected: needs a second node".</summary>
    public string Message { get; init; } = "";

    /// <summary>The record decides which VM may run. Do not edit it.</summary>
    public VmRecord Record { get; init; } = new();

    /// <summary>The checkpoints of mode Lockstep. Absent without a secondary VM.</summary>
    public VmCheckpointStatus? Checkpoint { get; init; }

    /// <summary>Progress of the live migration. Present while the memory is copied.</summary>
    public VmMigrationProgress? Migration { get; init; }

    /// <summary>True if a drain or an evacuation of the VM's node waits until the VM has moved. Otherwise absent.</summary>
    public bool? HoldsNode { get; init; }

    /// <summary>The guest's IP addresses. Present only while its guest agent runs.</summary>
    public IReadOnlyList<string>? Addresses { get; init; }

    /// <summary>
    /// The conditions Ready, Protected and Migratable, Bootable and SpecApplied if they are False, and Apart in an anti-affinity group.
    /// </summary>
    public IReadOnlyList<VolumeCondition> Conditions { get; init; } = [];

    /// <summary>The metadata.generation on which this status is based.</summary>
    public long? ObservedGeneration { get; init; }
}

public enum VmPhase
{
    /// <summary>The VM cannot boot yet.</summary>
    Pending,

    /// <summary>QEMU is starting.</summary>
    Starting,

    /// <summary>The VM runs, and its other node can take over.</summary>
    Protected,

    /// <summary>The VM lacks the protection of its mode.</summary>
    NotProtected,

    /// <summary>The VM moves to its other node.</summary>
    FailingOver,

    /// <summary>The guest is shutting down.</summary>
    Stopping,

    /// <summary>The VM is off.</summary>
    Stopped,
}

public sealed record VmCheckpointStatus
{
    /// <summary>Number of checkpoints that the primary's keeper has seen with this secondary VM.</summary>
    public long Sequence { get; init; }

    /// <summary>Time for which the last checkpoint paused the primary VM.</summary>
    public Duration LastPause { get; init; }
}

/// <summary>Only the control plane changes the record, by compare-and-swap. Keepers get their orders from a stored record.</summary>
public sealed record VmRecord
{
    /// <summary>Increases with each change. A keeper ignores orders of a lower revision.</summary>
    public long Revision { get; init; }

    /// <summary>Increases each time the VM boots or migrates, or a secondary VM takes over.</summary>
    public long Term { get; init; }

    /// <summary>The token of the newest instance.</summary>
    public long LastToken { get; init; }

    /// <summary>The hardware with which the VM has booted, and the disks and cards that it has now.</summary>
    public VmMachine? Machine { get; init; }

    /// <summary>
    /// True if the last guest has ended unplanned, so the VM boots with the same machine. False while it shuts down to apply the spec.
    /// </summary>
    public bool? KeepsMachine { get; init; }

    /// <summary>The hot plug that is in progress. The machine lists its device throughout.</summary>
    public VmPlug? Plug { get; init; }

    /// <summary>The reason why the last disk or card was not added. Absent after a success.</summary>
    public VmFailure? PlugFailure { get; init; }

    /// <summary>The last machine type with which a QEMU has run. The next boot keeps it.</summary>
    public string? MachineType { get; init; }

    /// <summary>The instance that is connected to the network and writes to the disks.</summary>
    public VmInstance? Primary { get; init; }

    /// <summary>The instance that follows the primary in mode Lockstep.</summary>
    public VmInstance? Secondary { get; init; }

    /// <summary>The failover that is in progress.</summary>
    public VmFailover? Failover { get; init; }

    /// <summary>The last completed failover.</summary>
    public VmFailover? LastFailover { get; init; }

    /// <summary>The live migration that is in progress. It excludes a secondary VM.</summary>
    public VmMigration? Migration { get; init; }

    /// <summary>The last live migration that has ended.</summary>
    public VmMigration? LastMigration { get; init; }

    /// <summary>The failed attempts to migrate off the present node. Absent unless that node is cordoned or excluded.</summary>
    public VmFailure? MigrationFailure { get; init; }

    /// <summary>Time at which the guest was requested to shut down.</summary>
    public DateTimeOffset? ShutdownTime { get; init; }

    /// <summary>True while the VM stays off, because its guest has powered off. Otherwise absent.</summary>
    public bool? PoweredOff { get; init; }

    /// <summary>The last end of the guest. A takeover or a migration is none.</summary>
    public VmStop? LastStop { get; init; }

    /// <summary>The reason why the last primary ended.</summary>
    public VmFailure? PrimaryFailure { get; init; }

    /// <summary>The reason why the last secondary ended. Absent once the VM is protected again.</summary>
    public VmFailure? SecondaryFailure { get; init; }

    /// <summary>Result of the last request of a user. Its time is that of the request.</summary>
    public RequestStatus? LastRequest { get; init; }

    /// <summary>The instance that gets the primary's memory.</summary>
    [JsonIgnore]
    public VmInstance? Partner => Secondary ?? Migration?.Target;

    /// <summary>The machine of the guest that runs, or is about to boot again. Null if the next boot follows the spec.</summary>
    [JsonIgnore]
    public VmMachine? PresentMachine => (Primary ?? Secondary) is not null || KeepsMachine == true ? Machine : null;
}

/// <summary>One QEMU process with its keeper. An instance that has ended never runs again.</summary>
public sealed record VmInstance
{
    /// <summary>Name of the node.</summary>
    public required string Node { get; init; }

    /// <summary>Identifies the instance. It is also the fencing token with which the instance opens the disks.</summary>
    public required long Token { get; init; }

    /// <summary>Time at which the instance was recorded.</summary>
    public DateTimeOffset CreationTime { get; init; }

    /// <summary>Progress of the instance.</summary>
    public InstanceStage Stage { get; init; }
}

public enum InstanceStage
{
    /// <summary>Its keeper has not answered yet.</summary>
    Launching,

    /// <summary>Its keeper has answered.</summary>
    Started,

    /// <summary>It is a secondary that may take over.</summary>
    InSync,
}

public sealed record VmFailover
{
    /// <summary>The node on which the VM continues.</summary>
    public required string Node { get; init; }

    /// <summary>Cause of the failover.</summary>
    public string Reason { get; init; } = "";

    /// <summary>Time at which the failover was decided. The loss of a node was earlier, by the heartbeat timeout of the volumes.</summary>
    public DateTimeOffset StartTime { get; init; }

    /// <summary>True if the guest boots again. False if the secondary VM takes over.</summary>
    public bool Reboots { get; init; }

    /// <summary>Time from the decision until the VM ran on the new node.</summary>
    public Duration? Duration { get; init; }
}

public sealed record VmStop
{
    /// <summary>Time at which the control plane has noticed the end.</summary>
    public DateTimeOffset Time { get; init; }

    /// <summary>True if the guest has lost its power before it had shut down.</summary>
    public bool IsForced { get; init; }

    /// <summary>Description of the end.</summary>
    public string Reason { get; init; } = "";
}

public sealed record VmFailure
{
    /// <summary>Description of the failure.</summary>
    public string Message { get; init; } = "";

    /// <summary>Time of the failure.</summary>
    public DateTimeOffset Time { get; init; }

    /// <summary>Number of failures in a row. The wait before the next attempt doubles with each.</summary>
    public int Count { get; init; }
}

/// <summary>Everything that two instances of a VM must have in common.</summary>
public sealed record VmMachine
{
    /// <summary>The container image with QEMU. Empty without Kubernetes.</summary>
    public string Image { get; init; } = "";

    /// <summary>QEMU's machine type with its version. Absent until the keeper has reported it.</summary>
    public string? Type { get; init; }

    /// <summary>The set of virtual devices.</summary>
    public int HardwareVersion { get; init; } = 1;

    /// <summary>The firmware that boots the guest.</summary>
    public Firmware Firmware { get; init; }

    /// <summary>If true, UEFI starts only signed loaders.</summary>
    public bool SecureBoot { get; init; }

    /// <summary>If true, the guest has a TPM.</summary>
    public bool Tpm { get; init; }

    /// <summary>The UUID in SMBIOS. Absent before hardware version 3.</summary>
    public string? Uuid { get; init; }

    /// <summary>The serial number in SMBIOS. Absent before hardware version 3.</summary>
    public string? Serial { get; init; }

    /// <summary>Changes at the first boot after a disk has gone back in time. Absent before hardware version 3.</summary>
    public string? GenerationId { get; init; }

    /// <summary>The guest's operating system.</summary>
    public GuestOS GuestOS { get; init; }

    /// <summary>The time zone of the hardware clock. Absent for UTC.</summary>
    public string? TimeZone { get; init; }

    /// <summary>
    /// If true, the virtio cards have offloads, and may use vhost. Such a VM must boot again before it can run in lockstep.
    /// </summary>
    public bool Offloads { get; init; }

    /// <summary>If true, the virtio cards have the offloads of every supported kernel, so the VM can migrate to an older one.</summary>
    public bool PortableOffloads { get; init; }

    /// <summary>If true, the VM has a disk with data for cloud-init.</summary>
    public bool HasSeed { get; init; }

    /// <summary>If true, the firmware offers no suspend to RAM. Hardware versions from 2 never offer it.</summary>
    public bool HidesSuspend { get; init; }

    /// <summary>The virtual processor.</summary>
    public CpuSpec Cpu { get; init; } = new();

    /// <summary>Memory of the guest.</summary>
    public ByteQuantity Memory { get; init; }

    /// <summary>The disks. From hardware version 3, the one named firmware has the UEFI variables and the TPM's state.</summary>
    public IReadOnlyList<VmDisk> Disks { get; init; } = [];

    /// <summary>The network interfaces, each with its MAC address.</summary>
    public IReadOnlyList<VmNetworkSpec> Networks { get; init; } = [];

    [JsonIgnore]
    public HardwareProfile Profile => HardwareProfile.Of(HardwareVersion);

    public bool HasOffloads(VmNetworkSpec card) => (Offloads || PortableOffloads) && card.Model == NetworkModel.Virtio;

    /// <summary>The disks for which the guest has a device.</summary>
    [JsonIgnore]
    public IEnumerable<VmDisk> GuestDisks => Disks.Where(disk => !IsFirmwareDisk(disk));

    /// <summary>All but the shared CDs. They are fenced, and decide on the VM's nodes.</summary>
    [JsonIgnore]
    public IReadOnlyList<VmDisk> OwnDisks => [.. Disks.Where(disk => disk.Shared != true)];

    public bool IsFirmwareDisk(VmDisk disk) => Profile.HasFirmwareVolume && disk.Name == FirmwareDisk.Name;

    /// <summary>The number in <see cref="VmDirectory.DiskSocketName"/>.</summary>
    public int SocketOf(VmDisk disk) => disk.Socket ?? Disks.TakeWhile(other => other.Name != disk.Name).Count();

    /// <summary>The number in the names of the card's netdev and tap. It stays if another card is removed.</summary>
    public int NumberOfCard(int index) => Networks[index].Slot ?? index;
}

public sealed record VmDisk
{
    /// <summary>Name of the disk.</summary>
    public required string Name { get; init; }

    /// <summary>Name of the volume.</summary>
    public required string Volume { get; init; }

    /// <summary>UID of the volume.</summary>
    public required string Uid { get; init; }

    /// <summary>The device that the guest sees.</summary>
    public DiskDevice Device { get; init; }

    /// <summary>The volume's last term that the VM has used. If a later one discards writes, the VM boots again.</summary>
    public long Term { get; init; }

    /// <summary>Number of times that the volume was reverted before this boot. Absent if it never was.</summary>
    public long? Reverts { get; init; }

    /// <summary>Position of the disk on the guest's PCI bus. If it is absent, it is the disk's index in the list.</summary>
    public int? Slot { get; init; }

    /// <summary>Number of the socket through which QEMU reaches the disk. If it is absent, it is the disk's index in the list.</summary>
    public int? Socket { get; init; }

    /// <summary>True if the drive of this CD is empty. Otherwise absent.</summary>
    public bool? Ejected { get; init; }

    /// <summary>The fencing token of a disk that was added later. It counts only while it exceeds the token of the instance.</summary>
    public long? Token { get; init; }

    /// <summary>True if other VMs may read this CD too. Otherwise absent.</summary>
    public bool? Shared { get; init; }

    public long TokenFor(long instanceToken) => Math.Max(instanceToken, Token ?? 0);
}
