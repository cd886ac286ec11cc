using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Vms.Room;
using Colo.Operator.Volumes;

namespace Colo.Operator.Vms.Disks;

/// <summary>Finds the other disks of a volume's VM, and queues them when one of them moves.</summary>
internal sealed class DiskGroups : IVolumeInput
{
    private readonly VmWatch watch;
    private readonly WorkQueue volumes;
    private readonly VmRooms rooms;
    private readonly AntiAffinityGroups groups;

    public DiskGroups(VmWatch watch, WorkQueue volumes, VmRooms rooms, AntiAffinityGroups groups)
    {
        (this.watch, this.volumes, this.rooms, this.groups) = (watch, volumes, rooms, groups);
        watch.VmChanged += OnVm;
        watch.Cluster.VolumeChanged += OnVolume;
    }

    public ValueTask<ReconcileRequest> AddAsync(ReconcileRequest request, VolumeSession session, CancellationToken token)
    {
        ProtectedVirtualMachine? vm = OwnerOf(session.Volume.Key);
        DiskGroup? group = Of(session.Volume.Key, request.Candidates ?? []);
        return new(request with { Group = group, Vm = vm?.Metadata.Name, NodeHeldByVm = NodeHeldBy(vm) });
    }

    /// <summary>Null unless the volume is one of several disks of a VM, or its VM avoids a node.</summary>
    private DiskGroup? Of(ObjectKey volume, IReadOnlyList<NodeFacts> nodes)
    {
        if (OwnerOf(volume) is not { } vm)
        {
            return null;
        }

        // A disk that has left the spec stays with the others until the guest has released it.
        IEnumerable<VmDiskSpec> leaving = vm.RunningVolumes().Except(vm.VolumeNames(), StringComparer.Ordinal)
            .Select(name => new VmDiskSpec { Name = name, Volume = name });
        GroupDisk[] disks = [.. vm.Spec.AllDisks.Concat(leaving).Select(disk => Describe(vm, disk)).OfType<GroupDisk>()];
        if (!disks.Any(disk => disk.Exists && disk.Name == volume.Name))
        {
            return null;
        }

        AvoidedNode[] avoided = [.. groups.AvoidedBy(vm)];
        DiskGroup group =
            rooms.Steer(vm, new(vm.Metadata.Name, disks, NodeOf(vm)) { Avoided = avoided, StandbyNode = StandbyNodeOf(vm) }, nodes);
        return disks.Length > 1 || group.Avoided.Count > 0 ? group : null;
    }

    /// <summary>A volume is in one group at most. Otherwise two VMs could move it back and forth.</summary>
    private ProtectedVirtualMachine? OwnerOf(ObjectKey volume) =>
        watch.Cluster.Volume(volume)?.Value.Spec.ReadOnly == true ? null : VmWatch.OwnerAmong(watch.UsersOf(volume), volume.Name);

    private GroupDisk? Describe(ProtectedVirtualMachine vm, VmDiskSpec disk)
    {
        ObjectKey key = new(vm.Metadata.Namespace, vm.VolumeNameOf(disk));
        if (watch.Cluster.Volume(key) is not { } volume)
        {
            ReplicatedVolume? first = watch.Cluster.Volume(new(key.Namespace, vm.VolumeNames().First()))?.Value;
            return vm.NewVolumeFor(disk, first) is { } planned ? new(key.Name, planned.Spec) { Exists = false } : null;
        }

        ReplicatedVolumeStatus status = volume.Value.Status ?? new();
        return volume.IsBeingDeleted || status.Consumers is [_, ..] || OwnerOf(key)?.Metadata.Name != vm.Metadata.Name
            ? null
            : GroupDisk.Of(volume.Value) with
            {
                DataBytes = watch.Cluster.Agents.LastReport(status.CurrentPrimary, volume.Value.DataUid)?.DataBytes ?? 0,
            };
    }

    private void OnVm(ResourceChange<ProtectedVirtualMachine> change)
    {
        (ProtectedVirtualMachine? old, ProtectedVirtualMachine? now) = (change.Old?.Value, change.New?.Value);
        if (old?.Metadata.Generation != now?.Metadata.Generation || NodeOf(old) != NodeOf(now) || NodeHeldBy(old) != NodeHeldBy(now)
            || !RunningOf(old).SequenceEqual(RunningOf(now), StringComparer.Ordinal)
            || (old?.Status?.Reason == VmStatusReason.NoRoom) != (now?.Status?.Reason == VmStatusReason.NoRoom))
        {
            // The deletion of a former disk may wait for the VM.
            Array.ForEach([.. new[] { old, now }.OfType<ProtectedVirtualMachine>()], QueueDisksOf);
        }

        if (NodeOf(old) != NodeOf(now) && now?.Spec.AntiAffinityGroup is { } group)
        {
            watch.VmsIn(change.Key.Namespace).Select(vm => vm.Value).Where(vm => vm.Spec.AntiAffinityGroup == group)
                .ToList().ForEach(QueueDisksOf);
        }
    }

    private void OnVolume(ResourceChange<ReplicatedVolume> change)
    {
        if (PlaceOf(change.Old?.Value) != PlaceOf(change.New?.Value) && OwnerOf(change.Key) is { } vm)
        {
            QueueDisksOf(vm);
        }
    }

    private void QueueDisksOf(ProtectedVirtualMachine vm) =>
        volumes.AddAll(vm.HeldVolumes().Concat(vm.SharedVolumes()).Select(name => new ObjectKey(vm.Metadata.Namespace, name)));

    private static IEnumerable<string> RunningOf(ProtectedVirtualMachine? vm) =>
        vm?.RunningVolumes().Concat(vm.RunningSharedVolumes()) ?? [];

    private static string? NodeOf(ProtectedVirtualMachine? vm) => (vm?.Status?.Record.Primary ?? vm?.Status?.Record.Secondary)?.Node;

    private static string? StandbyNodeOf(ProtectedVirtualMachine vm) =>
        vm.Status?.Record is { Primary: not null, Failover: null, Secondary: { } secondary } ? secondary.Node : null;

    private static string? NodeHeldBy(ProtectedVirtualMachine? vm) => vm?.Status?.HoldsNode == true ? NodeOf(vm) : null;

    private static (int? Wanted, string? Primary, string Secondaries) PlaceOf(ReplicatedVolume? volume) =>
        (volume?.Spec.Replicas, volume?.Status?.CurrentPrimary, string.Join(' ', volume?.Status?.Secondaries() ?? []));
}
