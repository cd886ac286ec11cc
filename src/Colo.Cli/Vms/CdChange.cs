using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Cli.Installation;
using Colo.Contracts;

namespace Colo.Cli.Vms;

/// <summary>The changes of `vm insert` and `vm eject`.</summary>
internal static class CdChange
{
    /// <param name="drive">Null if the VM has only one.</param>
    public static VmChange Eject(ProtectedVirtualMachine vm, string? drive) => To(vm, Find(vm, drive) with { Ejected = true });

    /// <param name="volume">Null inserts the drive's last CD again.</param>
    public static async Task<VmChange> InsertAsync(
        IInstallation installation, ProtectedVirtualMachine vm, string? drive, string? volume, CancellationToken token)
    {
        VmDiskSpec cd = Find(vm, drive) with { Ejected = null };
        if (volume is null || volume == vm.VolumeNameOf(cd))
        {
            return To(vm, cd);
        }

        ReplicatedVolume? found = (await installation.Volumes.FindAsync(vm.Metadata.Namespace, volume, token))?.Volume;
        bool? shared = found?.Spec.ReadOnly == true ? true : null;
        string? fault = found is null ? "does not exist"
            : shared == true ? vm.Spec.Profile.KeepsSlots ? null : "is read-only, and a shared CD needs hardware version 3"
            : (await installation.Vms.ListWholeAsync(vm.Metadata.Namespace, token))
                .FirstOrDefault(user => (user.Metadata.Name == vm.Metadata.Name ? vm.VolumeNames() : user.HeldVolumes()).Contains(volume))
                is { } owner ? $"belongs to the VM {owner.Metadata.Name}. VMs can share only a volume with spec.readOnly"
            : null;
        return fault is null
            ? To(vm, cd.WithVolume(volume) with { Shared = shared })
            : throw new CommandException(ExitCode.Failed, $"the volume {volume} {fault}");
    }

    private static VmDiskSpec Find(ProtectedVirtualMachine vm, string? drive)
    {
        VmDiskSpec[] drives = [.. vm.Spec.Disks.Where(disk => disk.Device == DiskDevice.Cdrom)];
        return drives.Where(disk => drive is null || disk.Name == drive).ToArray() is [var only]
            ? only
            : throw new CommandException(ExitCode.Usage, drives.Length == 0
                ? $"{vm.Metadata.Name} has no CD drive. Add a disk with `device: Cdrom`, and restart the VM"
                : $"name one of the CD drives of {vm.Metadata.Name} with --drive: {string.Join(", ", drives.Select(disk => disk.Name))}");
    }

    private static VmChange To(ProtectedVirtualMachine vm, VmDiskSpec cd)
    {
        VmDiskSpec[] disks = [.. vm.Spec.Disks.Select(disk => disk.Name == cd.Name ? cd : disk)];
        bool isLockstep = vm.Spec.Protection is { Mode: ProtectionMode.Lockstep, Suspended: false };
        return new(
            new() { ["spec"] = new JsonObject { ["disks"] = JsonSerializer.SerializeToNode(disks, VolumeDocument.JsonOptions) } },
            status => ResultIn(status.Record));

        VmChangeResult? ResultIn(VmRecord record) =>
            record.Primary is null || record.Machine!.Disks.FirstOrDefault(d => d.Name == cd.Name && d.Device == cd.Device) is not { } now
                ? new(IsSuccess: true, "applies at the next boot")
            : record.Plug?.Name != cd.Name && (now.Volume, now.Ejected) == (vm.VolumeNameOf(cd), cd.Ejected)
                ? new(IsSuccess: true, "is done")
            : isLockstep ? new(IsSuccess: true, "applies at the next boot, or after `vm suspend`")
            : !record.Machine.Profile.KeepsSlots ? new(IsSuccess: true, "applies at the next boot, because the hardware version is below 3")
            : record.PlugFailure is { } failure && failure.Time != vm.Status?.Record.PlugFailure?.Time
                ? new(IsSuccess: false, $"failed, and will be retried: {failure.Message}")
            : null;
    }
}
