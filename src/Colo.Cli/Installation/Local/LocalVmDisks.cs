using Colo.Cli.Manifests;
using Colo.Contracts;

namespace Colo.Cli.Installation.Local;

/// <summary>Turns the disks that have a size into manifests of volumes, which `up` then applies like any other.</summary>
internal static class LocalVmDisks
{
    /// <summary>The volumes of the manifests, and those of their VMs.</summary>
    public static IReadOnlyList<ReplicatedVolume> VolumesOf(ManifestSet manifests, LocalState? known)
    {
        List<ReplicatedVolume> volumes = [.. manifests.Volumes];
        foreach ((ProtectedVirtualMachine vm, VmDiskSpec disk) in manifests.Vms.SelectMany(vm => vm.Spec.AllDisks, (vm, d) => (vm, d)))
        {
            if (vm.NewVolumeFor(disk, Find(vm.VolumeNames().First())) is not { Metadata.Name: var name } wanted)
            {
                continue;
            }

            ReplicatedVolume? existing = Find(name);
            if (vm.NameConflictOf(disk, existing) is { } conflict)
            {
                throw new CommandException(ExitCode.Usage, $"{vm.Metadata.Name}: {conflict}");
            }

            volumes.RemoveAll(v => ReferenceEquals(v, existing));
            volumes.Add(existing is null ? wanted : existing with
            {
                Spec = existing.Spec with
                {
                    Size = wanted.Spec.Size,
                    Source = disk.Source ?? existing.Spec.Source,
                    Limits = disk.Limits,
                    StoragePool = disk.StoragePool ?? existing.Spec.StoragePool,
                    Replicas = vm.Spec.IsFirmwareDisk(disk) ? wanted.Spec.Replicas : disk.Replicas ?? existing.Spec.Replicas,
                },
            });
        }

        return volumes;

        ReplicatedVolume? Find(string name) =>
            volumes.Find(v => v.Metadata.Name == name) ?? known?.Volumes.FirstOrDefault(v => v.Name == name)?.Manifest;
    }
}
