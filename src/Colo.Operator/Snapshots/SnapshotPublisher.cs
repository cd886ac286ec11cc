using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;

namespace Colo.Operator.Snapshots;

/// <summary>Writes the finalizers, the status and the Events of snapshots. A write returns null if the object is gone.</summary>
internal sealed class SnapshotPublisher(IKubernetes api, EventRecorder events, TimeProvider time)
{
    private readonly ResourceClient<ReplicatedVolumeSnapshot> objects = new(api, SnapshotWatch.Type, time);
    private readonly FinalizerPatcher<ReplicatedVolumeSnapshot> finalizers = new(api, SnapshotWatch.Type, time);
    private readonly StatusWriter<ReplicatedVolumeSnapshot> writer = new(api, SnapshotWatch.Type, new(), time);

    /// <summary>Adds the finalizer, and restores the annotation with the ID, which a later restore from YAML needs.</summary>
    public async Task<Resource<ReplicatedVolumeSnapshot>?> KeepAsync(Resource<ReplicatedVolumeSnapshot> snapshot, CancellationToken token)
    {
        if (snapshot.Value.Status?.Id is { } id && id != snapshot.AnnotatedWith(ReplicatedVolumeSnapshot.IdAnnotation))
        {
            snapshot = await AnnotateAsync(snapshot, new() { [ReplicatedVolumeSnapshot.IdAnnotation] = id }, token);
        }

        return await finalizers.AddAsync(snapshot, SnapshotObjects.Finalizer, token);
    }

    public Task<Resource<ReplicatedVolumeSnapshot>?> ReleaseAsync(Resource<ReplicatedVolumeSnapshot> snapshot, CancellationToken token) =>
        finalizers.RemoveAsync(snapshot, finalizer => finalizer == SnapshotObjects.Finalizer, token);

    /// <summary>Also removes the request for a revert that the stored status answers.</summary>
    public async Task<Resource<ReplicatedVolumeSnapshot>?> PublishAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, SnapshotStatus status, CancellationToken token)
    {
        StatusWriteResult<ReplicatedVolumeSnapshot> result = await writer.WriteAsync(snapshot, status, token);
        if (result.Outcome == StatusWriteOutcome.Written)
        {
            ReportChanges(snapshot, status);
        }

        return result.Latest is { Value.Status.LastRevert.RequestedAt: var answered } latest
            && answered == latest.AnnotatedWith(ReplicatedVolumeSnapshot.RevertAnnotation)
                ? await AnnotateAsync(latest, new() { [ReplicatedVolumeSnapshot.RevertAnnotation] = null }, token)
                : result.Latest;
    }

    /// <summary>`kubectl apply` of a saved object has copied the annotation into its own.</summary>
    public Task<Resource<ReplicatedVolumeSnapshot>> DropDefinitionAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, CancellationToken token) => AnnotateAsync(
        snapshot,
        new JsonObject { [VmDefinition.Annotation] = null, ["kubectl.kubernetes.io/last-applied-configuration"] = null },
        token);

    /// <summary>Sends each Event once for as long as it applies.</summary>
    public void Report(SnapshotSession session, Resource<ReplicatedVolume> volume, VolumeSnapshots seen)
    {
        (string Reason, string Message)[] findings =
        [
            .. seen.Orphans.Select(orphan => (EventReason.SnapshotOrphaned,
                $"the snapshot of {orphan.Time:u} has no object, and is kept. To use or delete it, create a "
                + $"{ReplicatedVolumeSnapshot.KindName} with the annotation {ReplicatedVolumeSnapshot.IdAnnotation}={orphan.Id}")),

            // One failure is normal in a failover.
            .. seen.Failures.Where(_ => session.Failures > 1 && seen.All.Count > 0)
                .Select(failure => (EventReason.SnapshotFailed, failure)),
        ];
        foreach ((string reason, string message) in findings.ExceptBy(session.Reported, finding => finding.Message, StringComparer.Ordinal))
        {
            events.Record(ResourceVolumes.Type.ReferenceTo(volume), EventType.Warning, reason, message);
        }

        session.Reported = [.. findings.Select(finding => finding.Message)];
    }

    private void ReportChanges(Resource<ReplicatedVolumeSnapshot> snapshot, SnapshotStatus now)
    {
        SnapshotStatus? before = snapshot.Value.Status;
        if (now.Phase == SnapshotPhase.Unavailable && before?.Phase != now.Phase)
        {
            Record(EventType.Warning, EventReason.SnapshotUnavailable, now.Message);
        }

        if (now.Backup?.Damage is { } damage && before?.Backup?.Damage is null)
        {
            Record(EventType.Warning, EventReason.BackupDamaged, damage.Message);
        }

        if (now.Backup.IsWhole() && before?.Backup?.Damage is not null)
        {
            Record(EventType.Normal, EventReason.BackupRepaired, $"its backup in {now.Backup!.Target} is complete again");
        }

        if (now.LastRevert is { } revert && revert != before?.LastRevert)
        {
            Record(revert.Done ? EventType.Normal : EventType.Warning, revert.Done ? EventReason.Reverting : EventReason.RevertRefused,
                revert.Message);
        }

        void Record(EventType type, string reason, string message) =>
            events.Record(SnapshotWatch.Type.ReferenceTo(snapshot), type, reason, message);
    }

    private Task<Resource<ReplicatedVolumeSnapshot>> AnnotateAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, JsonObject annotations, CancellationToken token) =>
        objects.PatchMetadataIfUnchangedAsync(snapshot, "annotations", annotations, subresource: null, token);
}
