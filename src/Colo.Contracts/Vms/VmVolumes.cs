using System.Security.Cryptography;
using System.Text;

namespace Colo.Contracts;

/// <summary>Maps the disks of a VM to their volumes.</summary>
public static class VmVolumes
{
    /// <summary>Annotation on a volume. It was created for the disk <c>VM/DISK</c>, so a later VM of that name finds it.</summary>
    public const string DiskAnnotation = ReplicatedVolume.Group + "/vm-disk";

    /// <summary>Label on a volume. Selects the volumes that were created for the VM of this name.</summary>
    public const string VmLabel = ReplicatedVolume.Group + "/disk-of";

    /// <summary>
    /// Annotation on a VM. The key ends with a disk's name, and the value names its volume once that is ready. A backup keeps annotations,
    /// so a restored VM waits for its volumes instead of getting new ones.
    /// </summary>
    public const string UsedPrefix = "disk." + ReplicatedVolume.Group + "/";

    private const int MaxNameLength = 63;
    private const int HashLength = 8;

    public static IEnumerable<string> VolumeNames(this ProtectedVirtualMachine vm) => vm.Spec.AllDisks.Select(vm.VolumeNameOf);

    /// <summary>The volumes of the running guest. They differ from those of the spec while a change is pending.</summary>
    public static IEnumerable<string> RunningVolumes(this ProtectedVirtualMachine vm) =>
        vm.Status?.Record.PresentMachine?.OwnDisks.Select(disk => disk.Volume) ?? [];

    /// <summary>The volumes of the spec, and those that the guest has not released yet.</summary>
    public static IEnumerable<string> HeldVolumes(this ProtectedVirtualMachine vm) =>
        vm.VolumeNames().Union(vm.RunningVolumes(), StringComparer.Ordinal);

    /// <summary>The shared CDs of the spec and of the guest. The other lists omit them, because they do not belong to the VM.</summary>
    public static IEnumerable<string> SharedVolumes(this ProtectedVirtualMachine vm) =>
        vm.Spec.SharedCds.Select(vm.VolumeNameOf).Union(vm.RunningSharedVolumes(), StringComparer.Ordinal);

    public static IEnumerable<string> RunningSharedVolumes(this ProtectedVirtualMachine vm) =>
        vm.Status?.Record.PresentMachine?.Disks.Where(disk => disk.Shared == true).Select(disk => disk.Volume) ?? [];

    /// <summary>The VM with the disks that its guest has now, and the firmware that fits them. A snapshot holds these.</summary>
    public static ProtectedVirtualMachine WithPresentDisks(this ProtectedVirtualMachine vm)
    {
        if (vm.Status?.Record.PresentMachine is not { Disks.Count: > 0 } machine)
        {
            return vm;
        }

        VmSpec spec = vm.Spec;
        if (machine.Profile.HasFirmwareVolume)
        {
            string? volume = machine.Disks.FirstOrDefault(machine.IsFirmwareDisk)?.Volume;
            spec = spec with
            {
                HardwareVersion = machine.HardwareVersion,
                MachineType = machine.Profile.HasMachineType(spec.MachineType) ? spec.MachineType : null,
                Firmware = machine.Firmware,
                SecureBoot = machine.SecureBoot,
                Tpm = machine.Tpm,
                FirmwareVolume = volume is null || vm.VolumeNames().Contains(volume, StringComparer.Ordinal) ? spec.FirmwareVolume : volume,
            };
        }
        else
        {
            spec = spec with { Firmware = spec.SecureBoot ? spec.Firmware : machine.Firmware };
        }

        return vm with { Spec = spec with { Disks = [.. machine.GuestDisks.Select(SpecOf)] } };

        VmDiskSpec SpecOf(VmDisk disk) =>
            (spec.Disks.FirstOrDefault(same => same.Name == disk.Name && vm.VolumeNameOf(same) == disk.Volume && disk.Shared != true)
                ?? new() { Name = disk.Name, Volume = disk.Volume }) with
            {
                Device = disk.Device == DiskDevice.Ide && spec.Profile.IsQ35 ? DiskDevice.Sata : disk.Device,
                Ejected = disk.Ejected,
                Shared = disk.Shared,
            };
    }

    /// <summary>Existing disks are found by this name, so it must never change.</summary>
    public static string VolumeNameOf(this ProtectedVirtualMachine vm, VmDiskSpec disk)
    {
        string name = disk.Volume ?? $"{vm.Metadata.Name}-{disk.Name}";
        return name.Length <= MaxNameLength
            ? name
            : $"{name[..(MaxNameLength - HashLength - 1)]}-"
                + Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(name)))[..HashLength];
    }

    /// <summary>Null if the disk only names a volume. The volume has no owner reference, so it stays if the VM is deleted.</summary>
    /// <param name="first">The volume of the VM's first disk, if it exists. The <see cref="FirmwareDisk"/> takes its settings.</param>
    public static ReplicatedVolume? NewVolumeFor(this ProtectedVirtualMachine vm, VmDiskSpec disk, ReplicatedVolume? first = null)
    {
        if (disk.Size is not { } size)
        {
            return null;
        }

        ReplicatedVolumeSpec spec = new() { Size = VolumeRules.RoundUp(size), Source = disk.Source ?? new() };
        if (vm.Spec.IsFirmwareDisk(disk))
        {
            spec = FirmwareDisk.VolumeBeside(first?.Spec ?? WithSettingsOf(vm.Spec.AllDisks[0], spec));
        }

        return new()
        {
            Metadata = new()
            {
                Name = vm.VolumeNameOf(disk),
                Namespace = vm.Metadata.Namespace,
                Labels = new Dictionary<string, string>(StringComparer.Ordinal) { [VmLabel] = vm.Metadata.Name },
                Annotations = new Dictionary<string, string>(StringComparer.Ordinal) { [DiskAnnotation] = MarkOf(vm, disk) },
            },
            Spec = WithSettingsOf(disk, spec),
        };
    }

    public static bool WasCreatedFor(this ReplicatedVolume volume, ProtectedVirtualMachine vm, VmDiskSpec disk) =>
        volume.Metadata.Annotations?.GetValueOrDefault(DiskAnnotation) == MarkOf(vm, disk);

    /// <summary>Returns why the disk cannot have its default name, or null. A guest must not get a volume by coincidence.</summary>
    /// <param name="existing">The volume that has this name, or null.</param>
    public static string? NameConflictOf(this ProtectedVirtualMachine vm, VmDiskSpec disk, ReplicatedVolume? existing)
    {
        string name = vm.VolumeNameOf(disk), field = vm.Spec.IsFirmwareDisk(disk) ? "spec.firmwareVolume" : "the disk's field volume";
        return disk.Volume is not null ? null
            : vm.Spec.AllDisks.FirstOrDefault(other => other.Volume == name) is { } rival
                ? $"the disks {disk.Name} and {rival.Name} would share the volume {name}. Give one of them another volume"
            : existing?.WasCreatedFor(vm, disk) == false
                ? $"the volume {name} exists, but was not created for the disk {disk.Name}. "
                    + $"Set {field} to {name} to use it, or to an unused name"
            : null;
    }

    private static ReplicatedVolumeSpec WithSettingsOf(VmDiskSpec disk, ReplicatedVolumeSpec spec) =>
        spec with { StoragePool = disk.StoragePool ?? spec.StoragePool, Replicas = disk.Replicas ?? spec.Replicas, Limits = disk.Limits };

    private static string MarkOf(ProtectedVirtualMachine vm, VmDiskSpec disk) => $"{vm.Metadata.Name}/{disk.Name}";
}
