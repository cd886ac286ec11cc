using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Snapshots;
using Colo.Operator.Options;
using Colo.Operator.Volumes;
using Grpc.Core;
using k8s;
using k8s.Models;

namespace Colo.Operator.Csi.Volumes;

/// <summary>Turns a claim into a volume and a PersistentVolume, and deletes both when the claim is released.</summary>
/// <remarks>
/// The operator may crash between any two steps. A new volume has the label colo.dev/provisioning until its PersistentVolume exists, and
/// the PersistentVolume keeps its finalizer until that label is gone. So a volume with the label and without a PersistentVolume never held
/// data, and can be deleted with its claim. Only a restore of etcd gives a used volume that label again, so its copies must confirm this.
/// </remarks>
internal sealed class Provisioner(
    IKubernetes api, StorageWatch watch, DriverVolumes volumes, DataSources sources, EventRecorder events, OperatorOptions options,
    DeletionGuard guard, CloneSnapshots clones, ReleasedSources released, ClusterWatch cluster, TimeProvider time)
    : IControllerSource, IReconciler
{
    /// <summary>Kubernetes sets it on a claim for which it found no existing PersistentVolume.</summary>
    private const string ProvisionerAnnotation = "volume.kubernetes.io/storage-provisioner";

    /// <summary>Free space and reachable agents change without a notification.</summary>
    private static readonly TimeSpan RoomRecheck = TimeSpan.FromSeconds(5);

    /// <summary>Repeats an Event about a lasting fault long before the API server drops it, which is after an hour.</summary>
    private static readonly TimeSpan Reminder = TimeSpan.FromMinutes(5);

    /// <summary>A new volume is usually ready within seconds. After this time, an Event says what it waits for.</summary>
    private static readonly TimeSpan SlowAfter = TimeSpan.FromSeconds(30);

    private readonly ResourceClient<Claim> claims = new(api, StorageResources.Claims, time);
    private readonly ResourceClient<V1PersistentVolume> persistentVolumes = new(api, StorageResources.PersistentVolumes, time);
    private readonly FinalizerPatcher<V1PersistentVolume> finalizers = new(api, StorageResources.PersistentVolumes, time);

    public IEnumerable<ControllerDefinition> DefineControllers() =>
        [new(watch.Volumes, this) { Synced = watch.Synced, Watches = [KeySources.Running(watch.RunAsync)] }];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        string name = key.Name;
        Resource<V1PersistentVolume>[] named = [.. watch.PersistentVolumes.Where(p => p.Value.VolumeName() == name)];
        if (named.Length == 0 && watch.IsPersistentVolumeUnknown(name))
        {
            return ReconcileResult.After(Reminder);
        }

        if (options.RunsProvisioner && named.FirstOrDefault(IsProvisioned) is { } source && await KeepForCloneAsync(source, token))
        {
            return ReconcileResult.After(RoomRecheck);
        }

        if (volumes.Cached(name) is { } guarded)
        {
            await guard.UpdateAsync(guarded, [.. named.Select(p => p.Value)], token);
        }

        if (named.Length > 0)
        {
            await UpdateVolumeAsync(name, named, token);
            return options.RunsProvisioner && named.FirstOrDefault(IsProvisioned) is { } provisioned
                ? await ReclaimAsync(name, provisioned, token)
                : ReconcileResult.Done;
        }

        if (watch.UnboundClaim(name) is { } claim)
        {
            return await ProvisionOrReportAsync(claim, token);
        }

        return volumes.Cached(name) is { IsBeingDeleted: false } volume && DriverMarks.IsProvisioning(volume)
            ? await DeleteIfAbandonedAsync(name, token)
            : ReconcileResult.Done;
    }

    /// <summary>The volume keeps the finalizer of the <see cref="DeletionGuard"/> meanwhile.</summary>
    private async Task<bool> KeepForCloneAsync(Resource<V1PersistentVolume> persistent, CancellationToken token)
    {
        if (await released.CloneOfAsync(persistent.Value, token) is not { } clone)
        {
            return false;
        }

        await finalizers.AddAsync(persistent, ClaimTranslation.Finalizer, token);
        events.Record(
            StorageResources.PersistentVolumes.ReferenceTo(persistent), EventType.Normal, EventReason.KeptAsSource,
            $"The volume is kept until it is copied to {clone}, or until that is deleted.");
        return true;
    }

    private async Task<ReconcileResult> ProvisionOrReportAsync(Resource<Claim> claim, CancellationToken token)
    {
        if (watch.Class(ClaimTranslation.ClassNameOf(claim)) is not { } storageClass)
        {
            return ReconcileResult.Done;
        }

        try
        {
            return await ProvisionAsync(claim, storageClass.Value, token);
        }
        catch (RpcException e)
        {
            Report(claim, EventType.Warning, EventReason.ProvisioningFailed, e.Status.Detail);
            return ReconcileResult.After(e.StatusCode is StatusCode.InvalidArgument or StatusCode.OutOfRange ? Reminder : RoomRecheck);
        }
        catch (ApiException e) when (e.Kind is ApiErrorKind.Forbidden or ApiErrorKind.Invalid or ApiErrorKind.Rejected)
        {
            Report(claim, EventType.Warning, EventReason.ProvisioningFailed,
                $"The API server rejected the volume. Report this to your administrator: {e.Message}");
            throw;
        }
    }

    private async Task<ReconcileResult> ProvisionAsync(Resource<Claim> claim, V1StorageClass storageClass, CancellationToken token)
    {
        if (ClaimTranslation.PopulatorKindOf(claim.Value.Spec) is { } kind)
        {
            Report(claim, EventType.Normal, EventReason.Provisioning,
                $"Waiting for a volume populator for {kind}. If none is installed, create the claim again without dataSourceRef.");
            return ReconcileResult.Done;
        }

        // A user uploads a disk before any pod uses it.
        if (storageClass.WaitsForFirstConsumer() && claim.Metadata.Annotation(ClaimTranslation.SelectedNodeAnnotation) is null
            ? !await sources.AwaitsUploadAsync(claim, token)
            : claim.Metadata.Annotation(ProvisionerAnnotation) != CsiDriver.Name)
        {
            return CheckEarly(claim, storageClass);
        }

        VolumeOrder order = ClaimTranslation.ToOrder(claim, storageClass).From(await SourceOfAsync(claim, storageClass, token));
        Resource<ReplicatedVolume> volume = await volumes.EnsureAsync(order, DriverMarks.ProvisioningLabel, token);
        if (volume.Value.Status?.Fill is { } fill)
        {
            ReportFill(claim, volume, fill);

            // A change of the ImageSource causes no notification.
            return ReconcileResult.After(RoomRecheck);
        }

        if (!DriverVolumes.IsUsable(volume.Value))
        {
            if (time.GetUtcNow() - volume.Value.Metadata.CreationTimestamp > SlowAfter)
            {
                Report(claim, EventType.Warning, EventReason.Provisioning,
                    $"The volume {volume.Key} is not ready yet: {volume.Value.Status?.Message}");
            }

            return ReconcileResult.After(SlowAfter);
        }

        // The volume already had a PersistentVolume and may be retained. A new one for a deleted claim would be released, and delete it.
        if (!DriverMarks.IsProvisioning(volume) && !await IsStillUnboundAsync(claim, token))
        {
            return ReconcileResult.Done;
        }

        // If it exists, the cache does not show it yet.
        JsonNode persistent = ClaimTranslation.ToPersistentVolume(claim, storageClass, volume.Value.Spec.Size);
        if (await persistentVolumes.CreateAsync(null, persistent, token).OrNullAsync(ApiErrorKind.AlreadyExists) is not null)
        {
            Report(claim, EventType.Normal, EventReason.ProvisioningSucceeded, $"Created the volume {volume.Key}.");
        }

        return ReconcileResult.Done;
    }

    private async Task<bool> IsStillUnboundAsync(Resource<Claim> cached, CancellationToken token) =>
        await claims.FindAsync(cached.Key, token) is { IsBeingDeleted: false, Value.Spec.VolumeName: "" } claim && claim.Uid == cached.Uid;

    /// <summary>An existing volume keeps its source, except that it follows a corrected ImageSource until it is filled.</summary>
    private async Task<SourceSpec> SourceOfAsync(Resource<Claim> claim, V1StorageClass storageClass, CancellationToken token)
    {
        string? filesystem = ClaimTranslation.FilesystemOf(claim.Value.Spec, storageClass);
        if (claim.Value.Spec.Source is null || await volumes.FindAsync(DriverMarks.VolumeNameOf(claim), token) is not { } volume)
        {
            return await sources.OfClaimAsync(claim, filesystem, token);
        }

        if (!DataSources.IsImage(claim.Value.Spec.Source) || volume.Value.Status?.RecordFill?.State != FillState.Pending)
        {
            return volume.Value.Spec.Source;
        }

        SourceSpec image = await sources.OfClaimAsync(claim, filesystem, token);
        if (image != volume.Value.Spec.Source)
        {
            JsonObject source = new()
            {
                ["url"] = image.Url,
                ["nbd"] = image.Nbd,
                ["upload"] = image.Upload,
                ["checksum"] = image.Checksum,
                ["format"] = image.Format,
                ["secretName"] = image.SecretName,
            };
            await volumes.PatchAsync(volume, new() { ["spec"] = new JsonObject { ["source"] = source } }, token);
        }

        return image;
    }

    private void ReportFill(Resource<Claim> claim, Resource<ReplicatedVolume> volume, FillStatus fill)
    {
        if (clones.Explain(volume) is { } clone)
        {
            Report(claim, clone.Type, EventReason.Provisioning, clone.Message);
        }
        else if (fill.Step == FillStep.Failed)
        {
            Report(claim, EventType.Warning, EventReason.ProvisioningFailed, $"The volume cannot be filled. {fill.Message}");
        }
        else if (fill.Message.Length > 0)
        {
            Report(claim, EventType.Warning, EventReason.Provisioning, fill.Message);
        }
        else
        {
            Report(claim, EventType.Normal, EventReason.Provisioning,
                "The volume is being filled. To see the progress, run: "
                + $"kubectl colo status -n {options.Namespace} {DriverMarks.VolumeNameOf(claim)}");
        }
    }

    /// <summary>
    /// The scheduler selects no node for a claim that exceeds the capacity, so such a claim would never get an Event with the reason.
    /// </summary>
    private ReconcileResult CheckEarly(Resource<Claim> claim, V1StorageClass storageClass)
    {
        bool mayBindToExisting = watch.PersistentVolumes.Any(
            p => p.Value.Status?.Phase == "Available" && p.Value.Spec.StorageClassName == storageClass.Metadata.Name);
        if (storageClass.WaitsForFirstConsumer() && !mayBindToExisting)
        {
            volumes.RequireRoom(ClaimTranslation.ToOrder(claim, storageClass));
        }

        return ReconcileResult.After(Reminder);
    }

    /// <summary>
    /// Records that the volume has a PersistentVolume, and which claim is bound to it now. A volume populator or an administrator can bind
    /// it to another claim.
    /// </summary>
    private async Task UpdateVolumeAsync(string name, IEnumerable<Resource<V1PersistentVolume>> named, CancellationToken token)
    {
        V1ObjectReference[] bound = [.. named.Where(p => p.Value.Status?.Phase == "Bound").Select(p => p.Value.Spec.ClaimRef)];
        ObjectKey? claim = bound is [{ } only] ? new ObjectKey(only.NamespaceProperty, only.Name) : null;

        // The finalizer may be removed next, so an outdated cache must not hide the label.
        if ((volumes.Cached(name) ?? await volumes.FindAsync(name, token)) is not { } volume
            || !DriverMarks.IsCreatedByDriver(volume.Value))
        {
            return;
        }

        if (DriverMarks.IsProvisioning(volume)
            || (claim is not null && volume.Metadata.Annotation(DriverMarks.ClaimAnnotation) != claim.ToString()))
        {
            await MarkProvisionedAsync(volume, claim, token);
        }
    }

    private async Task<ReconcileResult> ReclaimAsync(string name, Resource<V1PersistentVolume> persistent, CancellationToken token)
    {
        if (persistent.Value.IsDueForDeletion())
        {
            try
            {
                await volumes.DeleteAsync(name, token);
            }
            catch (RpcException e)
            {
                V1ObjectReference about = StorageResources.PersistentVolumes.ReferenceTo(persistent);
                events.Record(about, EventType.Warning, EventReason.VolumeFailedDelete, e.Status.Detail);
                return ReconcileResult.After(Reminder);
            }

            await persistentVolumes.DeleteAsync(persistent.Key, persistent.Uid, token);
        }
        else if (persistent.Value.Spec is { PersistentVolumeReclaimPolicy: "Delete", ClaimRef.Uid.Length: > 0 })
        {
            // Without the finalizer, the volume would be leaked if the PersistentVolume is deleted before its claim.
            await finalizers.AddAsync(persistent, ClaimTranslation.Finalizer, token);
            return ReconcileResult.Done;
        }

        if (persistent.Metadata.Finalizers?.Contains(ClaimTranslation.Finalizer) == true)
        {
            await finalizers.RemoveAsync(persistent, f => f == ClaimTranslation.Finalizer, token);
        }

        return ReconcileResult.Done;
    }

    /// <summary>The caches only suggest that the claim is gone. Every fact is read again from the API server.</summary>
    private async Task<ReconcileResult> DeleteIfAbandonedAsync(string name, CancellationToken token)
    {
        if (await volumes.FindAsync(name, token) is not { } volume || !DriverMarks.IsProvisioning(volume)
            || volume.Metadata.Annotation(DriverMarks.ClaimAnnotation)?.Split('/') is not [string claimNamespace, string claimName])
        {
            return ReconcileResult.Done;
        }

        if (await claims.FindAsync(new(claimNamespace, claimName), token) is { } claim && DriverMarks.VolumeNameOf(claim) == name
            && (claim.Value.Spec.VolumeName == name || claim is { IsBeingDeleted: false, Value.Spec.VolumeName: "" }))
        {
            return ReconcileResult.After(SlowAfter);
        }

        if (await WasUsedAsync(volume.Value, token))
        {
            await MarkProvisionedAsync(volume, claim: null, token);
            ReportKept(volume, "The volume has been used, so etcd was restored. It is kept, and you can bind it to a new claim.");
            return ReconcileResult.Done;
        }

        if (UnreportedCopyOf(volume) is { } node)
        {
            ReportKept(volume, $"If etcd was restored, the volume may have been used. It is kept until {node} reports its copy.");
            return ReconcileResult.After(RoomRecheck);
        }

        // If a PersistentVolume names the volume, this throws. The cache then shows it at the retry.
        await volumes.DeleteAsync(name, token);
        return ReconcileResult.Done;
    }

    /// <summary>Polls the agents, because their streams lag. The last report of a silent agent counts too.</summary>
    private async Task<bool> WasUsedAsync(ReplicatedVolume volume, CancellationToken token)
    {
        IReadOnlyCollection<string> nodes = cluster.Agents.NodesOf(volume.DataUid);
        await cluster.Agents.PollAsync(volume.DataUid, nodes, token);
        return volume.Status?.Consumers is { Count: > 0 }
            || nodes.Any(node => cluster.Agents.LastReport(node, volume.DataUid)?.RevokedBelow > 0);
    }

    /// <summary>A node that may hold a used copy, or null. If the record has no such copy yet, that may be any node.</summary>
    private string? UnreportedCopyOf(Resource<ReplicatedVolume> volume)
    {
        string[] recorded = volume.Value.Status is { Initialized: true } status ? [.. status.Nodes()] : [];
        return recorded.Where(node => cluster.Agents.LastReport(node, volume.Value.DataUid) is null).Concat(cluster.UnheardNodesFor(volume))
            .FirstOrDefault(node => cluster.Node(node) is not null);
    }

    private void ReportKept(Resource<ReplicatedVolume> volume, string reason) => events.Record(
        ResourceVolumes.Type.ReferenceTo(volume), EventType.Warning, EventReason.KeptAfterRestore,
        $"The claim is gone. {reason} To delete it, run: kubectl delete rvol -n {volume.Key.Namespace} {volume.Key.Name}");

    private async Task MarkProvisionedAsync(Resource<ReplicatedVolume> volume, ObjectKey? claim, CancellationToken token)
    {
        JsonObject metadata = claim is { } key ? DriverVolumes.ClaimMetadata(key) : [];
        (metadata["labels"] ??= new JsonObject())[DriverMarks.ProvisioningLabel] = null;
        await volumes.PatchAsync(volume, new() { ["metadata"] = metadata }, token);
    }

    private static bool IsProvisioned(Resource<V1PersistentVolume> persistent) =>
        persistent.Metadata.Annotation(ClaimTranslation.ProvisionedByAnnotation) == CsiDriver.Name;

    private void Report(Resource<Claim> claim, EventType type, string reason, string message) =>
        events.Record(StorageResources.Claims.ReferenceTo(claim), type, reason, message);
}
