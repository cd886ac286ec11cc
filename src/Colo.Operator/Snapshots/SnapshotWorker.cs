using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Operator.Snapshots;

/// <summary>Reconciles all snapshots of one volume, or one imported backup. It is the only writer of their status.</summary>
internal sealed class SnapshotWorker(
    SnapshotQueues queues,
    SnapshotVolumes volumes,
    SnapshotCutter cutter,
    SnapshotReverts reverts,
    SnapshotSources sources,
    SnapshotDefinitions definitions,
    SnapshotPublisher publisher,
    SnapshotMetrics metrics,
    TimeProvider time,
    ISnapshotBackups? backups = null) : IReconciler
{
    /// <summary>No agent announces a change of usedBytes. With many volumes, each is refreshed less often.</summary>
    private const double RefreshSeconds = 60;
    private const double RefreshesPerSecond = 2;

    private static readonly TimeSpan BusyRecheck = TimeSpan.FromSeconds(1);

    private readonly ConcurrentDictionary<ObjectKey, SnapshotSession> sessions = new();

    public static TimeSpan RetryDelay(int failures) =>
        new Backoff(TimeSpan.FromSeconds(0.5), TimeSpan.FromSeconds(32)).AfterFailures(failures);

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        // A failed attempt may change the agents' lists, which queues the volume again at once.
        SnapshotSession session = sessions.GetOrAdd(key, _ => new());
        if (session.Failures > 1 && time.GetElapsedTime(session.ReconciledAt) is var pause && pause < BusyRecheck)
        {
            return ReconcileResult.After(BusyRecheck - pause);
        }

        session.Begin(queues.OfVolumeKey(key));
        foreach (Resource<ReplicatedVolumeSnapshot> snapshot in session.Snapshots.Where(snapshot => !snapshot.IsBeingDeleted))
        {
            session.Wrote(await publisher.KeepAsync(snapshot, token));
        }

        SnapshotVolume? volume = volumes.Find(key);
        if (volume is null && session.Snapshots.Count > 0 && volumes.IsUnknown(key))
        {
            // Its snapshots must not look lost, and a deleted one must not leave its layers behind.
            return ReconcileResult.After(TimeSpan.FromSeconds(RefreshSeconds));
        }

        VolumeSnapshots seen = await ReconcileLayersAsync(session.Snapshots, volume, token);
        (session.Failures, session.ReconciledAt) = (seen.Failures.Count > 0 ? session.Failures + 1 : 0, time.GetTimestamp());
        foreach (Resource<ReplicatedVolumeSnapshot> snapshot in session.Snapshots)
        {
            session.Wrote(await ReconcileObjectAsync(snapshot, volume, seen, token));
        }

        bool isEmpty = session.Snapshots.Count == 0 && seen is { All.Count: 0, IsBusy: false };
        if (volume is null || isEmpty)
        {
            metrics.Forget(key);
        }
        else
        {
            metrics.Observe(key, seen, session.Snapshots);
            publisher.Report(session, volume.Volume, seen);
        }

        if (isEmpty)
        {
            sessions.TryRemove(key, out _);
            return ReconcileResult.Done;
        }

        // The controller logs an exception as an error.
        return seen.Bug is { } bug ? throw bug : ReconcileResult.After(NextDelay(session, seen));
    }

    private async Task<VolumeSnapshots> ReconcileLayersAsync(
        IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> snapshots, SnapshotVolume? volume, CancellationToken token)
    {
        // A volume that was never placed has no layers.
        if (volume is null or { IsPlaced: false })
        {
            return new() { RemovedOwners = [.. snapshots.Select(snapshot => snapshot.Uid)] };
        }

        WantedSnapshot[] wanted =
        [
            .. from one in snapshots
               let definition = SnapshotDefinitions.InObject(one.Value)
               select new WantedSnapshot(one.Uid, one.RecordedId(), LeavesNodes(one)) { VmDefinition = definition },
        ];
        return await volume.Reconciler.ReconcileAsync(wanted, volume.Holders, token);

        bool LeavesNodes(Resource<ReplicatedVolumeSnapshot> snapshot) => (snapshot.IsBeingRemoved() && !cutter.MayBeCutting(snapshot))
            || (SnapshotFacts.IsSuperseded(snapshot.Value, snapshots.Select(other => other.Value), time.GetUtcNow())
                && sources.ReaderOf(snapshot) is null);
    }

    private async Task<Resource<ReplicatedVolumeSnapshot>?> ReconcileObjectAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, SnapshotVolume? volume, VolumeSnapshots seen, CancellationToken token)
    {
        if (snapshot.IsReleased())
        {
            return null;
        }

        // An upload ends at once, even if a node that has the snapshot does not answer.
        if (snapshot.IsBeingRemoved() && !snapshot.HasChangedTarget()
            && (snapshot.Value.Spec.BackupTarget is null || backups is null || await backups.ReleaseAsync(snapshot, token))
            && seen.RemovedOwners.Contains(snapshot.Uid, StringComparer.Ordinal))
        {
            return await publisher.ReleaseAsync(snapshot, token);
        }

        SnapshotFacts facts = new(snapshot.Value, volume?.Volume.Value, seen)
        {
            Obstacle = cutter.ObstacleOf(snapshot),
            Reader = await sources.AwaitedByDeletionAsync(snapshot, token),
        };
        if (facts.NeedsBackup)
        {
            facts = facts with
            {
                Progress = backups is null ? new(WithoutTarget(snapshot))
                    : await backups.AdvanceAsync(
                        snapshot, volume?.Volume, await SnapshotDefinitions.ForUploadAsync(facts, volume, token), token),
            };
        }

        SnapshotStatus status = facts.ToStatus();
        status = status with { LastRevert = await reverts.AnswerAsync(snapshot, volume, token) ?? status.LastRevert };
        status = status with { SealedDefinition = await definitions.AnswerAsync(snapshot, facts, volume, token) };
        Resource<ReplicatedVolumeSnapshot>? latest = await publisher.PublishAsync(snapshot, status, token);
        if (latest is not null && definitions.MayLeaveObject(snapshot, facts))
        {
            latest = await publisher.DropDefinitionAsync(latest, token);
        }

        // Both changes allow the removal of layers.
        if (latest is not null
            && (latest.IsBeingRemoved(), latest.HasCompleteBackup()) != (snapshot.IsBeingRemoved(), snapshot.HasCompleteBackup()))
        {
            queues.Add(latest);
        }

        return latest;
    }

    private static BackupStatus WithoutTarget(Resource<ReplicatedVolumeSnapshot> snapshot)
    {
        const string Message = "the chart's values define no backup target";
        if (snapshot.Value.Status?.Backup is not { Reference: not null } stored)
        {
            return new() { Reason = SnapshotReason.NoTarget, Message = Message };
        }

        string? request = snapshot.RequestedCheck() ?? stored.Check?.Request;
        return stored with
        {
            Check = new() { Time = stored.Check?.Time, Request = request, Reason = SnapshotReason.NoTarget, Message = Message },
        };
    }

    private TimeSpan NextDelay(SnapshotSession session, VolumeSnapshots seen)
    {
        TimeSpan refresh = TimeSpan.FromSeconds(Math.Max(RefreshSeconds, sessions.Count / RefreshesPerSecond));
        TimeSpan ofLayers = session.Failures > 0 ? RetryDelay(session.Failures) : seen.IsBusy ? BusyRecheck : refresh;
        return session.Snapshots.Where(snapshot => !snapshot.IsReleased()).Select(DelayOf).Append(ofLayers).Min();

        TimeSpan DelayOf(Resource<ReplicatedVolumeSnapshot> snapshot) =>
            SnapshotReverts.RequestOf(snapshot) is not null ? BusyRecheck
            : SnapshotDefinitions.OpenRequestOf(snapshot.Value) is not null ? BusyRecheck
            : snapshot.IsBeingRemoved() && seen is { SilentNodes.Count: 0, Failures.Count: 0 } ? BusyRecheck
            : snapshot.IsBeingDeleted && !snapshot.IsBeingRemoved() ? 5 * BusyRecheck
            : backups is null || snapshot.Value.Spec.BackupTarget is null || snapshot.AwaitsCut() ? refresh
            : snapshot.Value.Status is { Backup.Reference: not null, Phase: SnapshotPhase.Ready or SnapshotPhase.Unavailable }
                && !snapshot.HasChangedTarget() ? DelayOfComplete(snapshot)
            : snapshot.Value.Status is { Phase: SnapshotPhase.Unavailable } or { Backup.Reason: not null } ? 5 * BusyRecheck
            : BusyRecheck;

        // The upload of another snapshot can repair a backup at any time, and a restore waits until the status says so.
        TimeSpan DelayOfComplete(Resource<ReplicatedVolumeSnapshot> snapshot) => snapshot.RequestedCheck() is not null ? BusyRecheck
            : snapshot.Value.Status?.Backup?.Damage is null ? refresh
            : 5 * BusyRecheck;
    }
}
