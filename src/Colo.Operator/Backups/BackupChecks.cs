using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Snapshots;

namespace Colo.Operator.Backups;

/// <summary>Copies the results of one target's checks into the status. colo-backup decides when a check is due.</summary>
internal sealed class BackupChecks(BackupConnection connection, TimeProvider time)
{
    private readonly BackgroundCalls<CheckBackupReply> calls = new(time);

    /// <param name="status">It has a reference.</param>
    public async Task<BackupStatus> UpdateAsync(Resource<ReplicatedVolumeSnapshot> snapshot, BackupStatus status, CancellationToken token)
    {
        string? request = snapshot.RequestedCheck();
        string reference = status.Reference!, key = $"{snapshot.Uid} {reference} {request}";
        CheckBackupRequest call = BackupCheck.Call(StoredBackup.RepositoryIn(reference), reference.Split('/')[^1], request ?? "");

        // An import, or an object that was restored, may name a backup that was deleted.
        call.Keeps = !snapshot.IsBeingDeleted;
        CheckBackupReply? reply = await calls.PollAsync(key, () => connection.CheckAsync(call), token);

        // Each reply is used once, because a repair outdates it.
        return reply is not null && calls.TryEnd(key) ? Apply(status, reply, request) : status;
    }

    /// <summary>A check that fails says nothing about the backup, so the former result stays.</summary>
    public static BackupStatus Apply(BackupStatus status, CheckBackupReply reply, string? request)
    {
        DateTimeOffset? ended =
            reply.CheckedUnixMilliseconds > 0 ? DateTimeOffset.FromUnixTimeSeconds(reply.CheckedUnixMilliseconds / 1000) : null;
        bool isKnown = ended is not null && !(ended < status.Check?.Time && reply.IsRunning);
        return status with
        {
            Damage = !isKnown ? status.Damage : reply.Damage is { } damage ? BackupLoss.Of(damage) : null,
            Check = new()
            {
                Time = isKnown ? ended : status.Check?.Time,
                Request = (reply.IsRunning ? null : request) ?? status.Check?.Request,
                Percent = request is not null && reply.IsRunning ? 100 * reply.DoneBytes / Math.Max(1, reply.TotalBytes) : null,
                Reason = reply.Failure?.Reason,
                Message = reply.Failure is { } failure ? BackupConnection.TextOf(failure) : null,
            },
        };
    }
}
