using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Volumes;

namespace Colo.Operator.Vms.Disks;

/// <summary>A VM needs its disks until its object is gone, also while it is stopped. The chart's policy for deletions agrees.</summary>
internal sealed class DiskUsers(VmWatch watch) : IVolumeUser
{
    public VolumeUse AddTo(VolumeUse use, ObjectKey volume)
    {
        ReplicatedVolume? found = watch.Cluster.Volume(volume)?.Value;
        if (found is { Status.Phase: VolumePhase.Deleting })
        {
            return use;
        }

        bool isKnown = watch.KnowsAllIn(volume.Namespace);
        ProtectedVirtualMachine? vm = VmWatch.OwnerAmong(
            watch.UsersOf(volume)
                .Where(user => found is null || VolumeUse.IsKeptFor(found, user.Metadata) || VmWatch.RunsWith(user, volume.Name)),
            volume.Name);
        return use with { Vm = vm?.Metadata.Name, VmRuns = vm is not null && VmWatch.RunsWith(vm, volume.Name), MayHaveVm = !isKnown };
    }
}
