using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Snapshots;
using k8s;

namespace Colo.Operator.Standbys;

/// <summary>
/// Carries out the plan of a unit. A step that rests on an outdated cache does nothing, and the cache's update causes a new plan.
/// </summary>
internal sealed class UnitExecutor(
    IKubernetes api, SnapshotWatch snapshots, SnapshotVolumes rounds, StandbyVms vms, TimeProvider time, StandbyClaims? claims = null)
{
    private readonly ResourceClient<ReplicatedVolume> volumes = new(api, ResourceVolumes.Type, time);

    /// <returns>Why the step has failed, or null.</returns>
    public async Task<Finding?> RunAsync(Standby standby, Unit unit, UnitPlan plan, CancellationToken token)
    {
        try
        {
            if (plan is { Step: null, Obsolete: [] }
                || (await Task.WhenAll(unit.Present.Select(disk => IsCurrentAsync(disk, token)))).Contains(false))
            {
                return null;
            }

            foreach (Resource<ReplicatedVolumeSnapshot> snapshot in plan.Obsolete)
            {
                await snapshots.Client.DeleteAsync(snapshot.Key, snapshot.Uid, token);
            }

            if (plan.Step is UnitStep.Release release)
            {
                return await ReleaseAsync(standby, unit, release, token);
            }

            await (plan.Step switch
            {
                UnitStep.Create create => CreateAsync(standby, unit, create.Set, token),
                UnitStep.Define define => DefineAsync(standby, unit, define.Set, token),
                UnitStep.Take take => Task.WhenAll(take.Snapshots.Select(one => CreateAsync(snapshots.Client, one.Metadata, one, token))),
                UnitStep.Apply apply => ApplyAsync(unit, apply, token),
                UnitStep.Hold => HoldAsync(standby, unit, token),
                UnitStep.CancelUploads cancel => Task.WhenAll(cancel.Snapshots.Select(one => snapshots.Client.PatchIfUnchangedAsync(
                    one, new() { ["spec"] = new JsonObject { ["backupTarget"] = null } }, null, token))),
                UnitStep.StartVm => MarkAsync(vms.Client, unit.Vm!, Label(null), new() { [StandbyVms.StampAnnotation] = null }, token),
                _ => Task.CompletedTask,
            });
            return null;
        }
        catch (ApiException e)
        {
            return e.IsTransient || e.Kind == ApiErrorKind.Conflict ? null : new(StandbyReason.WriteFailed, e.Message);
        }
        catch (SnapshotException e)
        {
            return e.Reason == SnapshotRefusal.RecordChanged ? null : new(StandbyReason.VolumeNotReady, e.Message);
        }
        catch (Exception e) when (e is not OperationCanceledException)
        {
            // A tenant of the other cluster has written the input. It must not stop the other workloads.
            return new(StandbyReason.WriteFailed, $"its objects cannot be made from its backup: {e.Message}");
        }
    }

    private static JsonObject Label(string? standby) => new() { [StandbyHold.Label] = standby };

    private static Task<Resource<T>> MarkAsync<T>(
        ResourceClient<T> client, Resource<T> seen, JsonObject labels, JsonObject annotations, CancellationToken token) =>
            client.MergePatchAsync(
        seen.Key,
        new JsonObject { ["metadata"] = new JsonObject { ["uid"] = seen.Uid, ["labels"] = labels, ["annotations"] = annotations } },
        subresource: null,
        token);

    private static Task<Resource<T>?> CreateAsync<T>(
        ResourceClient<T> client, ObjectMetadata metadata, T wanted, CancellationToken token) => client
        .CreateAsync(metadata.Namespace, JsonSerializer.SerializeToNode(wanted, VolumeDocument.JsonOptions)!, token)
        .OrNullAsync(ApiErrorKind.AlreadyExists);

    /// <summary>
    /// The caches may not show yet what the last pass has done. The snapshots of a round come after its end, in another cache.
    /// </summary>
    private async Task<bool> IsCurrentAsync(Disk disk, CancellationToken token) =>
        await volumes.FindAsync(disk.Key, token) is { } now && Facts(now) == Facts(disk.Volume!)
        && (!disk.IsHeld || disk.Find(disk.StateName) is not null
            || await snapshots.Client.FindAsync(new(disk.Key.Namespace, disk.StateName), token) is null or { IsBeingDeleted: true });

    private static (string, string?, long, string?, bool, int?) Facts(Resource<ReplicatedVolume> volume) => (
        volume.Uid, volume.Holder(), volume.Round(), volume.Value.Status?.RecordFill?.Backup,
        volume.Value.Status?.RecordFill?.State == FillState.Complete, volume.Value.Status?.Consumers?.Count);

    /// <summary>The VM comes first, so that its volumes get the same nodes.</summary>
    private async Task CreateAsync(Standby standby, Unit unit, BackupSet set, CancellationToken token)
    {
        (ProtectedVirtualMachine Vm, ReplicatedVolume[] Volumes)? defined = unit.IsVm ? await vms.ReadAsync(standby, set, token) : null;
        if (unit.IsVm ? defined is null : unit.Lack is not null)
        {
            return;
        }

        await (defined is var (vm, _) && unit.Vm is null ? CreateAsync(vms.Client, vm.Metadata, vm, token) : Task.CompletedTask);
        foreach (StoredBackup member in set.Members)
        {
            (Disk disk, ByteQuantity size) = (unit.DiskOf(member), new ByteQuantity(member.Snapshot.SizeBytes));
            if (disk.Volume is { } small && small.Value.Spec.Size.Bytes < size.Bytes)
            {
                await volumes.PatchIfUnchangedAsync(small, new() { ["spec"] = new JsonObject { ["size"] = size.ToString() } }, null, token);
            }
            else if (disk.Volume is null
                && (defined?.Volumes.First(one => one.Metadata.Name == disk.Name)
                    ?? claims!.NewVolume(standby.Spec, member, disk.Key)) is { } wanted)
            {
                Dictionary<string, string> labels = new(wanted.Metadata.Labels ?? new Dictionary<string, string>(), StringComparer.Ordinal)
                {
                    [StandbyHold.Label] = standby.Metadata.Name,
                };
                wanted = wanted with { Metadata = wanted.Metadata with { Labels = labels }, Spec = wanted.Spec with { Size = size } };
                await CreateAsync(volumes, wanted.Metadata, wanted, token);
            }
        }
    }

    private async Task DefineAsync(Standby standby, Unit unit, BackupSet set, CancellationToken token)
    {
        if (await vms.ReadAsync(standby, set, token) is var (vm, _))
        {
            await (unit.Vm is null ? CreateAsync(vms.Client, vm.Metadata, vm, token) : vms.DefineAsync(unit.Vm, vm, token));
        }
    }

    /// <summary>All volumes describe the set before the first round, so it can be finished after it has left the listing.</summary>
    private async Task ApplyAsync(Unit unit, UnitStep.Apply apply, CancellationToken token)
    {
        await Task.WhenAll(
            from member in apply.Set.Members
            let volume = unit.DiskOf(member).Volume!
            where !member.Equals(StandbyMarks.StateOf(volume))
            select MarkAsync(
                volumes,
                volume,
                [],
                new()
                {
                    [StandbyMarks.StateAnnotation] = StandbyMarks.Format(member),
                    [StandbyMarks.RepositoryAnnotation] = StoredBackup.RepositoryIn(member.Reference),
                },
                token));
        await Task.WhenAll(apply.Rounds.Select(
            round => rounds.Find(round.Disk.Key)?.Reconciler.BeginApplyAsync(round.StartId, round.Backup.Reference, token)
                ?? Task.CompletedTask));
    }

    private async Task HoldAsync(Standby standby, Unit unit, CancellationToken token)
    {
        await (unit.Vm is { } vm ? MarkAsync(vms.Client, vm, Label(standby.Metadata.Name), [], token) : Task.CompletedTask);
        foreach (Resource<ReplicatedVolume> volume in unit.Present.Where(disk => !disk.IsHeld && unit.IsCurrent(disk))
            .Select(disk => disk.Volume!))
        {
            JsonObject marks = new() { [StandbyMarks.DemotionAnnotation] = $"{volume.Round()}", [StandbyMarks.StateAnnotation] = null };
            await MarkAsync(volumes, volume, Label(standby.Metadata.Name), marks, token);
        }
    }

    /// <summary>No claim of a group can be used before all are bound.</summary>
    private async Task<Finding?> ReleaseAsync(Standby standby, Unit unit, UnitStep.Release release, CancellationToken token)
    {
        foreach (Disk disk in release.Disks.Where(_ => !unit.IsVm))
        {
            if (await claims!.BindAsync(standby.Spec, disk.Volume!, token) is { } failure)
            {
                return failure;
            }
        }

        JsonObject marks = new()
        {
            [StandbyMarks.PromotionAnnotation] = $"{release.Promotion}",
            [StandbyMarks.TargetAnnotation] = standby.Spec.Target,
            [StandbyMarks.DemotionAnnotation] = null,
        };
        await Task.WhenAll(
            release.Disks.Select(disk => MarkAsync(volumes, disk.Volume!, Label(null), (JsonObject)marks.DeepClone(), token)));
        return null;
    }
}
