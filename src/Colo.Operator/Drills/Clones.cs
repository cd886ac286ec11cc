using System.Text.Json;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Colo.Operator.Snapshots;
using Colo.Operator.Vms;
using k8s;
using static Colo.Operator.Drills.StepOutcome;

namespace Colo.Operator.Drills;

/// <summary>Creates, observes and deletes the clones of VMs.</summary>
internal sealed class Clones(
    IKubernetes api, ClusterWatch cluster, SnapshotWatch snapshots, OperatorOptions options, TimeProvider time, VmWatch? vms = null)
{
    private readonly ResourceClient<ProtectedVirtualMachine> vmClient = new(api, VmWatch.Type, time);
    private readonly ResourceClient<ReplicatedVolume> volumeClient = new(api, ResourceVolumes.Type, time);

    public Task Synced => Task.WhenAll(cluster.Synced, snapshots.Synced);

    /// <summary>The Standbys that have clones. They may have been deleted.</summary>
    public IEnumerable<ObjectKey> Creators => All.Select(CreatorOf).OfType<string>().Select(name => new ObjectKey(options.Namespace, name));

    private IEnumerable<ObjectMetadata> All =>
        (vms?.VmsIn(options.Namespace) ?? []).Select(vm => vm.Value.Metadata).Concat(cluster.Volumes.Select(one => one.Value.Metadata));

    public bool AnyOf(ObjectKey standby) => All.Any(clone => CreatorOf(clone) == standby.Name);

    public ProtectedVirtualMachine? VmOf(Standby standby, DrillRun run) =>
        vms?.Vm(new(options.Namespace, new CloneManifests(standby.Metadata, run.Id).VmName))?.Value;

    /// <summary>Creates what is missing. The step ends when all disks are copied.</summary>
    public async Task<StepOutcome> CreateAsync(Standby standby, StandbyWorkload workload, DrillRun run, CancellationToken token)
    {
        if (vms is null || (options.WatchNamespaces.Count > 0 && !options.WatchNamespaces.Contains(options.Namespace)))
        {
            return new Ended(
                DrillReason.CannotClone,
                $"A clone needs the chart's value vm.enabled, and {options.Namespace} among operator.watchNamespaces if that is set.");
        }

        if (vms.Vm(new(workload.Namespace, workload.Name))?.Value is not { } original)
        {
            return new Waiting(DrillReason.CannotClone, "The VM does not exist.");
        }

        try
        {
            return await CreateAsync(new(standby.Metadata, run.Id), original, run, token);
        }
        catch (ApiException e)
        {
            return new Waiting(DrillReason.CannotClone, $"The clone cannot be created: {DrillVerdicts.Sentence(e.Message)}");
        }
    }

    /// <summary>Ends a drill whose clone may have taken room that following needs. Null if there is no such need.</summary>
    public Ended? YieldRoom(ProtectedVirtualMachine clone)
    {
        string? volume = cluster.Volumes.Select(one => one.Value)
            .FirstOrDefault(one => Standby.HolderOf(one.Metadata) is not null
                && LackOfRoom(one)?.LastTransitionTime >= clone.Metadata.CreationTimestamp)?.Metadata.Name
            ?? snapshots.All.Select(one => one.Value).FirstOrDefault(one => Standby.HolderOf(one.Metadata) is not null
                && one.Status?.Conditions.Any(condition => condition.Reason == SnapshotRefusal.NoSpace) == true)?.Spec.Volume;
        return volume is null ? null : new(DrillReason.NoRoom, $"The clone was deleted, because the followed volume {volume} needs room.");
    }

    /// <summary>Deletes the clones of a Standby, except those of its running drill. Call it until they are gone.</summary>
    public async Task DeleteAsync(ObjectKey standby, DrillRun? running, CancellationToken token)
    {
        CloneManifests? kept = running is null ? null : new(new() { Name = standby.Name }, running.Id);
        foreach (Resource<ProtectedVirtualMachine> vm in (vms?.VmsIn(options.Namespace) ?? []).Where(vm => IsFormer(vm.Value.Metadata)))
        {
            await vmClient.DeleteAsync(vm.Key, vm.Uid, token);
        }

        // The admission policy protects a volume until it has seen the deletion of its VM. The next call repeats a rejected request.
        foreach (Resource<ReplicatedVolume> volume in cluster.Volumes.Where(volume => IsFormer(volume.Value.Metadata)
            && vms?.UsersOf(volume.Key).Any(user => user.Metadata.DeletionTimestamp is null) != true))
        {
            await volumeClient.DeleteAsync(volume.Key, volume.Uid, token);
        }

        bool IsFormer(ObjectMetadata clone) =>
            CreatorOf(clone) == standby.Name && clone.DeletionTimestamp is null && kept?.Includes(clone.Name) != true;
    }

    private async Task<StepOutcome> CreateAsync(
        CloneManifests manifests, ProtectedVirtualMachine original, DrillRun run, CancellationToken token)
    {
        string space = original.Metadata.Namespace;
        ReplicatedVolumeSnapshot[] state =
            [.. run.Snapshots.Select(name => snapshots.Get(new(space, name))?.Value).OfType<ReplicatedVolumeSnapshot>()];
        List<ReplicatedVolume> volumes = [], missing = [];
        foreach (VmDiskSpec disk in original.Spec.AllDisks)
        {
            string name = original.VolumeNameOf(disk);
            ReplicatedVolume? clone = cluster.Volume(new(options.Namespace, manifests.VolumeNameOf(disk)))?.Value;
            if (clone is null || !IsCopied(clone))
            {
                if (state.FirstOrDefault(one => one.Spec.Volume == name && !one.IsBeingRemoved()) is not { } snapshot
                    || cluster.Volume(new(space, name))?.Value is not { } source)
                {
                    return new Lost($"The applied state has no snapshot of the volume {name}.");
                }

                missing.AddRange(clone is null ? [manifests.VolumeFrom(disk, snapshot, source.Spec)] : []);
            }

            volumes.AddRange(clone is null ? [] : [clone]);
        }

        ProtectedVirtualMachine? vm = vms!.Vm(new(options.Namespace, manifests.VmName))?.Value;
        if (volumes.Select(volume => volume.Metadata).Append(vm?.Metadata).OfType<ObjectMetadata>()
            .FirstOrDefault(one => CreatorOf(one) is null) is { } foreign)
        {
            return new Ended(DrillReason.CannotClone, $"The name {foreign.Name} is taken in {options.Namespace}.");
        }

        // The VM comes first, so that its disks are placed together, and on a node that has room for it.
        if (vm is null)
        {
            await CreateAsync(vmClient, manifests.VmFrom(original), token);
        }

        foreach (ReplicatedVolume volume in vm is null ? [] : missing)
        {
            await CreateAsync(volumeClient, volume, token);
        }

        return vm is null || missing.Count > 0 ? new Waiting(DrillReason.CannotClone, "The clone is being created.")
            : YieldRoom(vm) ?? OfCopy(volumes);
    }

    private static StepOutcome OfCopy(List<ReplicatedVolume> volumes)
    {
        if (volumes.Select(LackOfRoom).OfType<VolumeCondition>().FirstOrDefault() is { } lack)
        {
            return new Waiting(DrillReason.NoRoom, $"No node has room for the clone: {DrillVerdicts.Sentence(lack.Message)}");
        }

        if (volumes.FirstOrDefault(volume => !IsCopied(volume)) is not { } slow)
        {
            return new Ended(null, "");
        }

        long doneBytes = volumes.Sum(volume => IsCopied(volume) ? volume.Spec.Size.Bytes : volume.Status?.Fill?.Done.Bytes ?? 0);
        string? cause = slow.Status?.Fill?.Message is [_, ..] text ? text
            : slow.Status?.Conditions.FirstOrDefault(condition => condition.Type == ConditionType.Ready)?.Message;
        return new Waiting(
            $"The disks are being copied: {100 * doneBytes / volumes.Sum(volume => volume.Spec.Size.Bytes)}%.",
            new(DrillReason.CannotClone, $"The copy of the disks makes no progress. {DrillVerdicts.Sentence(cause ?? "")}"),
            doneBytes);
    }

    /// <summary>The cache may not have an object yet that an earlier call has created.</summary>
    private Task<Resource<T>?> CreateAsync<T>(ResourceClient<T> client, T manifest, CancellationToken token) =>
        client.CreateAsync(options.Namespace, JsonSerializer.SerializeToNode(manifest, VolumeDocument.JsonOptions)!, token)
            .OrNullAsync(ApiErrorKind.AlreadyExists);

    private static bool IsCopied(ReplicatedVolume volume) => volume.Status?.RecordFill?.State == FillState.Complete;

    private static VolumeCondition? LackOfRoom(ReplicatedVolume volume) => volume.Status?.Conditions.FirstOrDefault(
        condition => condition is { Type: ConditionType.SpecApplied, Reason: UnappliedSpec.NoPlacement or UnappliedSpec.CannotGrow });

    private string? CreatorOf(ObjectMetadata metadata) => DrillMarks.CreatorOf(metadata, options.Namespace);
}
