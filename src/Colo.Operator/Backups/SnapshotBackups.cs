using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Colo.Operator.Snapshots;

namespace Colo.Operator.Backups;

/// <summary>Uploads, finds, opens and forgets the backups of snapshot objects. It keeps no durable state.</summary>
internal sealed class SnapshotBackups(
    BackupTargets targets,
    BackupTagger tagger,
    BackupKeeping keeping,
    ScheduledExpiries expiries,
    ClusterWatch cluster,
    SnapshotWatch snapshots,
    EventRecorder events,
    OperatorOptions options,
    TimeProvider time) : ISnapshotBackups
{
    private readonly Dictionary<string, Target> byName =
        targets.All.ToDictionary(connection => connection.Target, connection => new Target(connection, time), StringComparer.Ordinal);

    public async Task<BackupProgress> AdvanceAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, Resource<ReplicatedVolume>? volume, ObservedSnapshot? local, CancellationToken token)
    {
        if (snapshot.Value.Status?.Backup is { Reference: not null } stored)
        {
            return new(await MaintainAsync(snapshot, stored, volume, local, token));
        }

        if (TargetOf(snapshot) is not { } target)
        {
            return Failed(UnknownTargetOf(snapshot));
        }

        return snapshot.Value.Spec.Backup is { } reference
            ? await FindAsync(target, snapshot, reference, token)
            : await UploadAsync(target, snapshot, volume, local, token);
    }

    public async Task<bool> ReleaseAsync(Resource<ReplicatedVolumeSnapshot> snapshot, CancellationToken token)
    {
        if (ForgetRequestOf(snapshot) is not { } request || await keeping.KeepsAsync(snapshot, token))
        {
            return true;
        }

        if (TargetOf(snapshot) is not { } target)
        {
            ReportHeld(snapshot, UnknownTargetOf(snapshot));
            return false;
        }

        // An earlier call could otherwise start the upload again.
        if (!target.Uploads.TryEnd(snapshot.Uid))
        {
            return false;
        }

        ForgetBackupReply? reply = await target.Forgets.PollAsync(
            snapshot.Uid,
            () => expiries.Includes(snapshot) ? target.Connection.ForgetAsync(request) : target.Connection.MarkDeletedAsync(request),
            token);
        if (reply is { Done: false, Failure: { } failure })
        {
            ReportHeld(snapshot, failure);
        }

        return reply is { Done: true };
    }

    public async Task<SourceSnapshot> LocateAsync(Resource<ReplicatedVolumeSnapshot> snapshot, bool isRandom, CancellationToken token)
    {
        if (snapshot.Value.Status?.Backup?.Reference is not { } reference)
        {
            return new(null, $"the snapshot {snapshot.Key} has no complete backup");
        }

        Target? target = TargetOf(snapshot);
        BackupFailure? refusal = target is null ? UnknownTargetOf(snapshot) : RefusalOf(snapshot, reference);
        bool skips = snapshot.Value.Spec.SkipDamaged == true;
        OpenBackupRequest request =
            new() { Reference = reference, Namespace = StoredBackup.NamespaceIn(reference), SkipDamaged = skips, RandomAccess = isRandom };
        OpenBackupReply? reply = refusal is not null ? new() { Failure = refusal }
            : await target!.Opens.PollAsync($"{reference} {skips} {isRandom}", () => target.Connection.OpenAsync(request), token);
        if (reply?.Backup is { } opened && BackupOwners.RefusalOf(opened) is { } foreign)
        {
            reply = new() { Failure = foreign };
        }

        // An open backup has a failure too if a read has just failed, such as one of a damaged pack.
        string? fault = reply?.Failure is { } failure
            ? $"the backup of {snapshot.Key} cannot be read ({failure.Reason}): {BackupConnection.TextOf(failure)}"
            : null;
        return reply?.Location is { } location
            ? new(new() { Id = location.Id, Address = location.Address, Export = location.Export }, fault)
            {
                VmDefinition = reply.Backup?.VmDefinition,
            }
            : new(null, fault ?? $"the backup of {snapshot.Key} is being opened") { IsOpening = fault is null };
    }

    /// <summary>Follows the checks of a complete backup, and uploads it again if it has lost data.</summary>
    private async Task<BackupStatus> MaintainAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, BackupStatus stored, Resource<ReplicatedVolume>? volume, ObservedSnapshot? local,
        CancellationToken token)
    {
        Target? target = TargetOf(snapshot);
        if ((target is null ? UnknownTargetOf(snapshot) : RefusalOf(snapshot, stored.Reference!)) is { } refusal)
        {
            return BackupChecks.Apply(stored, new() { Failure = refusal }, snapshot.RequestedCheck());
        }

        // The damage is published before the upload, so that it has its Event and a deletion knows of the upload.
        BackupStatus status = await target!.Checks.UpdateAsync(snapshot, stored, token);
        if (status.Damage is null || stored.Damage is null || local is null || (status.HasGaps() && !local.HasUndamagedCopy))
        {
            return status with { Percent = 100, BytesPerSecond = 0, Remaining = null, Reason = null, Message = null };
        }

        BackupStatus upload = (await UploadAsync(target, snapshot, volume, local, token)).Status;
        bool isBetter = upload.Reference is not null && (upload.Damage is null || upload.Reference != stored.Reference);
        return isBetter ? upload with { Check = status.Check } : status with
        {
            Percent = upload.Percent,
            BytesPerSecond = upload.BytesPerSecond,
            Remaining = upload.Remaining,
            Reason = upload.Reason,
            Message = upload.Message,
        };
    }

    private async Task<BackupProgress> UploadAsync(
        Target target, Resource<ReplicatedVolumeSnapshot> snapshot, Resource<ReplicatedVolume>? volume, ObservedSnapshot? local,
        CancellationToken token)
    {
        if (volume is null || (local?.Identity ?? RecordedIdentityOf(snapshot)) is not { } identity)
        {
            return Failed(new()
            {
                Reason = BackupReason.SourceUnavailable,
                Message = volume is null
                    ? "its volume is gone. If the backup was complete, run: kubectl colo backup import"
                    : "no node that answers holds the snapshot",
            });
        }

        if (!volume.HasOwnContent())
        {
            return Failed(new()
            {
                Reason = BackupReason.PromotedElsewhere,
                Message = "its volume follows the backups of another cluster, so this one uploads nothing. Remove spec.backupTarget",
            });
        }

        UploadBackupRequest request = new()
        {
            Repository = volume.Repository(),
            Snapshot = identity,
            Sources = { (local?.Locations ?? []).Select(location => location.For(ExportTicket.BackupReader)) },
            Full = snapshot.Value.Spec.FullBackup == true && snapshot.Value.Status?.Backup?.Damage is null,
            Tags = tagger.TagsOf(snapshot, volume, local?.VmDefinition),
            Base = BaseOf(volume),
            VmDefinition = local?.VmDefinition ?? "",
        };
        UploadBackupReply? reply = await target.Uploads.PollAsync(snapshot.Uid, () => target.Connection.UploadAsync(request), token);
        if (reply?.Reference.Length > 0)
        {
            // This reply must not answer a later upload after damage.
            target.Uploads.TryEnd(snapshot.Uid);
        }

        return new(reply is null ? snapshot.Value.Status?.Backup ?? new() : StatusOf(reply));
    }

    /// <summary>Lists the repository instead of opening the backup, which would load its index.</summary>
    private async Task<BackupProgress> FindAsync(
        Target target, Resource<ReplicatedVolumeSnapshot> snapshot, string reference, CancellationToken token)
    {
        if (RefusalOf(snapshot, reference) is { } refusal)
        {
            return Failed(refusal);
        }

        string repository = StoredBackup.RepositoryIn(reference);
        if (await target.Lists.PollAsync(repository, () => target.Connection.ListAsync(repository, CancellationToken.None), token)
            is not { } listed)
        {
            return new(snapshot.Value.Status?.Backup ?? new());
        }

        if (listed.Backups.FirstOrDefault(backup => backup.Reference == reference) is not { } found)
        {
            return Failed(listed.Failure ?? listed.Skipped.GetValueOrDefault(repository) ?? new()
            {
                Reason = BackupReason.NoSuchBackup,
                Message = $"the target has no such backup. Run: kubectl colo backup list --target {target.Connection.Target}",
            });
        }

        return BackupOwners.RefusalOf(found) is { } foreign ? Failed(foreign) : new(
            Complete(reference, found.StoredBytes, found.CompletedUnixMilliseconds, found.Unreadable),
            DateTimeOffset.FromUnixTimeMilliseconds(found.Snapshot.TimeUnixMilliseconds),
            found.Snapshot.SizeBytes)
        {
            Consistency = found.Tags?.Consistency,
        };
    }

    /// <summary>Null if the object owns no backup. The ID also finds an upload that was complete before its status said so.</summary>
    /// <remarks>An object makes backups only in its own namespace, even in the operator's, whatever its status says.</remarks>
    private ForgetBackupRequest? ForgetRequestOf(Resource<ReplicatedVolumeSnapshot> snapshot) => snapshot.Value switch
    {
        { Spec.Backup: not null } or { Spec.BackupTarget: null } => null,
        { Status.Backup.Reference: { } reference } when StoredBackup.NamespaceIn(reference) == snapshot.Key.Namespace => new()
        {
            Reference = reference,
            Namespace = snapshot.Key.Namespace,
            Repository = StoredBackup.RepositoryIn(reference),
            SnapshotId = snapshot.Value.Status.Backup.Damage is null ? "" : snapshot.Value.Status.Id ?? "",
        },
        { Status.Backup.Reason: BackupReason.UnknownTarget } when TargetOf(snapshot) is null => null,
        { Spec.Volume: { } name } when IdOf(snapshot) is { } id && cluster.Volume(new(snapshot.Key.Namespace, name)) is { } volume =>
            new() { Repository = volume.Repository(), SnapshotId = id, Namespace = snapshot.Key.Namespace },
        _ => null,
    };

    private void ReportHeld(Resource<ReplicatedVolumeSnapshot> snapshot, BackupFailure failure) => events.Record(
        SnapshotWatch.Type.ReferenceTo(snapshot), EventType.Warning, EventReason.BackupNotDeleted,
        $"The deletion waits for the backup ({failure.Reason}): {BackupConnection.TextOf(failure)}. "
        + $"To leave it in the target instead, run: kubectl -n {snapshot.Key.Namespace} annotate {ReplicatedVolumeSnapshot.Plural} "
        + $"{snapshot.Key.Name} {BackupKeeping.KeepAnnotation}=true");

    /// <summary>The operator's namespace holds the volumes of all claims, and only administrators may write there.</summary>
    private BackupFailure? RefusalOf(Resource<ReplicatedVolumeSnapshot> snapshot, string reference) =>
        snapshot.Key.Namespace == options.Namespace || reference.StartsWith(snapshot.Key.Namespace + "/", StringComparison.Ordinal)
            ? null
            : new()
            {
                Reason = BackupReason.OtherNamespace,
                Message = $"spec.backup must begin with '{snapshot.Key.Namespace}/', because a namespace may read only its own backups",
            };

    private Target? TargetOf(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        byName.GetValueOrDefault(snapshot.Value.Spec.BackupTarget ?? "");

    private BackupFailure UnknownTargetOf(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        targets.Unknown(snapshot.Value.Spec.BackupTarget ?? "");

    /// <summary>A promoted volume continues the other cluster's backups, whose snapshots it does not have.</summary>
    private BackupBase? BaseOf(Resource<ReplicatedVolume> volume) => (
        from state in snapshots.OfVolume(volume.Key)
        where state is { IsBeingDeleted: false, Value.Status.Id: not null }
        let backup = StandbyMarks.StateOf(state)
        where backup is not null
        orderby state.Value.Status!.Time descending
        select new BackupBase { SnapshotId = state.Value.Status!.Id, Reference = backup.Reference }).FirstOrDefault();

    private static string? IdOf(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.Value.Metadata.Annotations?.GetValueOrDefault(ReplicatedVolumeSnapshot.IdAnnotation) is { } id && SnapshotIdentity.IsId(id)
            ? id
            : null;

    private static SnapshotIdentity? RecordedIdentityOf(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        IdOf(snapshot) is { } id && snapshot.Value.Status is { Time: { } taken, Size: { } size }
            ? new() { Id = id, Owner = snapshot.Uid, TimeUnixMilliseconds = taken.ToUnixTimeMilliseconds(), SizeBytes = size.Bytes }
            : null;

    private static BackupStatus StatusOf(UploadBackupReply reply) => reply.Reference.Length > 0
        ? Complete(reply.Reference, reply.StoredBytes, reply.CompletedUnixMilliseconds, reply.Unreadable)
        : new()
        {
            Percent = reply.TotalBytes > 0 ? Math.Clamp(Math.Floor(1000.0 * reply.DoneBytes / reply.TotalBytes) / 10, 0, 99.9) : 0,
            BytesPerSecond = reply.BytesPerSecond,
            Remaining = reply.RemainingMilliseconds > 0 ? Duration.FromSeconds(Math.Ceiling(reply.RemainingMilliseconds / 1000.0)) : null,
            StoredBytes = reply.StoredBytes,
            Reason = reply.Failure?.Reason,
            Message = reply.Failure is { } failure ? BackupConnection.TextOf(failure) : null,
        };

    private static BackupStatus Complete(string reference, long storedBytes, long completedUnixMilliseconds, BackupDamage? gaps) => new()
    {
        Reference = reference,
        Percent = 100,
        StoredBytes = storedBytes,
        CompletedAt = DateTimeOffset.FromUnixTimeSeconds(completedUnixMilliseconds / 1000),
        Damage = gaps is null ? null : BackupLoss.Of(gaps),
    };

    private static BackupProgress Failed(BackupFailure failure) => new(StatusOf(new() { Failure = failure }));

    private sealed class Target(BackupConnection connection, TimeProvider time)
    {
        public BackupConnection Connection { get; } = connection;

        public BackupChecks Checks { get; } = new(connection, time);

        public BackgroundCalls<UploadBackupReply> Uploads { get; } = new(time);

        public BackgroundCalls<ForgetBackupReply> Forgets { get; } = new(time);

        public BackgroundCalls<OpenBackupReply> Opens { get; } = new(time);

        public BackgroundCalls<ListBackupsReply> Lists { get; } = new(time);
    }
}
