using Colo.Contracts;

namespace Colo.Operator.Drills;

/// <summary>
/// The clone of a VM. It is in the operator's namespace and has none of the VM's labels, so that no quota, schedule, Service or other VM of
/// the tenant concerns it.
/// </summary>
internal sealed class CloneManifests(ObjectMetadata standby, string drillId)
{
    public string VmName => DrillMarks.NamePrefix + drillId;

    public string VolumeNameOf(VmDiskSpec disk) => $"{VmName}-{disk.Name}";

    public bool Includes(string name) => name == VmName || name.StartsWith(VmName + "-", StringComparison.Ordinal);

    /// <summary>
    /// It has no network card. It also lacks the data for cloud-init and the shared CDs, which belong to the tenant's namespace. It keeps
    /// the UUID, because a guest may tie its licence or its disk's key to that.
    /// </summary>
    public ProtectedVirtualMachine VmFrom(ProtectedVirtualMachine original)
    {
        VmSpec spec = original.Spec.WithSlotsAfter(former: null);
        return new()
        {
            Metadata = MetadataOf(VmName, ProtectedVirtualMachine.MacSeedAnnotation, original.MacSeed),
            Spec = new()
            {
                ShutdownTimeout = Duration.FromSeconds(1),
                HangTimeout = Duration.FromSeconds(0),
                HardwareVersion = spec.EffectiveHardwareVersion,
                MachineType = spec.MachineType,
                Firmware = spec.Firmware,
                SecureBoot = spec.SecureBoot,
                Tpm = spec.Tpm,
                FirmwareVolume = spec.AllDisks.FirstOrDefault(spec.IsFirmwareDisk) is { } firmware ? VolumeNameOf(firmware) : null,
                Uuid = spec.Uuid,
                Serial = spec.Serial,
                GuestOS = spec.GuestOS,
                TimeZone = spec.TimeZone,
                Cpu = spec.Cpu,
                Memory = spec.Memory,
                Disks =
                [
                    .. spec.Disks.Where(disk => disk.Shared != true)
                        .Select(disk => disk.WithVolume(VolumeNameOf(disk))),
                ],
            },
        };
    }

    /// <summary>It has two copies, because a VM boots from no other volume.</summary>
    public ReplicatedVolume VolumeFrom(VmDiskSpec disk, ReplicatedVolumeSnapshot snapshot, ReplicatedVolumeSpec original) => new()
    {
        Metadata = MetadataOf(VolumeNameOf(disk), DrillMarks.SourceNamespaceAnnotation, snapshot.Metadata.Namespace),
        Spec = new()
        {
            Size = snapshot.Status?.Size ?? original.Size,
            StoragePool = original.StoragePool,
            Placement = new() { NodeSelector = original.Placement.NodeSelector },
            Verify = new() { Interval = Duration.FromSeconds(0) },
            Source = new() { Snapshot = snapshot.Metadata.Name },
        },
    };

    private ObjectMetadata MetadataOf(string name, string annotation, string value) => new()
    {
        Name = name,
        Namespace = standby.Namespace,
        Labels = new Dictionary<string, string>(StringComparer.Ordinal) { [DrillMarks.Label] = standby.Name },
        Annotations = new Dictionary<string, string>(StringComparer.Ordinal) { [annotation] = value },
    };
}
