using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Backups;
using Colo.Operator.Cluster;
using Colo.Operator.Snapshots;
using Colo.Operator.Volumes;

namespace Colo.Operator.Standbys;

/// <summary>Opens the backups that standbys apply, and remembers those that fail. Thread-safe.</summary>
internal sealed class StandbySources(
    StandbyWatch standbys, BackupTargets targets, SnapshotWatch snapshots, SnapshotVolumes volumes, TimeProvider time) : IVolumeInput
{
    /// <summary>The other cluster may repair a backup, so it is tried again after this time.</summary>
    private static readonly TimeSpan Memory = TimeSpan.FromMinutes(10);

    private readonly BackgroundCalls<OpenBackupReply> opens = new(time);
    private readonly ConcurrentDictionary<string, (BackupFailure Failure, long At)> failures = new(StringComparer.Ordinal);

    /// <summary>Saves reading the index again, and works although the backup has expired since its round.</summary>
    private readonly ConcurrentDictionary<string, (string Reference, string Definition)> definitions = new(StringComparer.Ordinal);

    public BackupFailure? FailureOf(string reference) =>
        failures.TryGetValue(reference, out (BackupFailure Failure, long At) known) && time.GetElapsedTime(known.At) < Memory
            ? known.Failure : null;

    public void Reject(string reference, BackupFailure failure)
    {
        failures.RemoveWhere(known => time.GetElapsedTime(known.Value.At) > Memory);
        failures[reference] = (failure, time.GetTimestamp());
    }

    /// <summary>A user who asks for a promotion may just have repaired something.</summary>
    public void ForgetFailures() => failures.Clear();

    /// <returns>Null while the backup is being opened, or if that fails.</returns>
    public async Task<string?> DefinitionAsync(string target, BackupSet set, CancellationToken token)
    {
        string reference = set.Members[0].Reference;
        return definitions.GetValueOrDefault(StoredBackup.RepositoryIn(reference)) is var known && known.Reference == reference
            ? known.Definition
            : (await OpenAsync(target, reference, "", () => Task.FromResult<BackupBase?>(null), token))?.Backup?.VmDefinition;
    }

    public async ValueTask<ReconcileRequest> AddAsync(ReconcileRequest request, VolumeSession session, CancellationToken token)
    {
        Resource<ReplicatedVolume> volume = session.Volume;
        if (volume.Value.Status?.RecordFill is not { State: not FillState.Complete, Backup: { } reference, Revert: { } id } round)
        {
            return request;
        }

        Resource<ReplicatedVolumeSnapshot>? start = snapshots.OfVolume(volume.Key).FirstOrDefault(snapshot => snapshot.RecordedId() == id);
        string content = start is null ? ""
            : StandbyMarks.StateOf(start)?.Reference ?? (start.HasCompleteBackup() ? start.Value.Status!.Backup!.Reference! : "");
        string? target = standbys.Find(volume.Holder())?.Value.Spec.Target;
        OpenBackupReply? reply = content == reference || target is null || round.State == FillState.Copied
            ? null
            : await OpenAsync(target, reference, id, BaseAsync, token);
        string? fault = target is null && !standbys.Informer.Synced.IsCompleted ? "Its Standby has not been read yet."
            : target is null ? "Its Standby does not exist. Create it again, or revert the volume to one of its snapshots."
            : reply?.Failure is { } failure ? $"The backup cannot be read ({failure.Reason}): {BackupConnection.TextOf(failure)}"
            : null;
        SourceSnapshot source = content == reference
            ? new(null) { IsUnneeded = true }
            : new(reply?.Location is { } at ? new() { Id = at.Id, Address = at.Address, Export = at.Export } : null, fault);
        return request with { SourceSnapshot = source with { Round = round.Round } };

        async Task<BackupBase?> BaseAsync()
        {
            VolumeSnapshots? seen = volumes.Find(volume.Key) is { } found
                ? await found.Reconciler.ObserveAsync([], [], CancellationToken.None) : null;
            return new()
            {
                SnapshotId = id,
                Reference = content,
                Sources = { (seen?.Find(id)?.Locations ?? []).Select(location => location.For(ExportTicket.BackupReader)) },
            };
        }
    }

    private async Task<OpenBackupReply?> OpenAsync(
        string target, string reference, string startId, Func<Task<BackupBase?>> findBase, CancellationToken token)
    {
        OpenBackupReply? reply = targets.Find(target) is { } connection
            ? await opens.PollAsync($"{target} {reference} {startId}", () => CallAsync(connection), token)
            : new() { Failure = targets.Unknown(target) };
        if (reply?.Failure is { } failure)
        {
            Reject(reference, failure);
        }
        else if (reply?.Backup is { } opened)
        {
            failures.TryRemove(reference, out _);
            definitions[StoredBackup.RepositoryIn(reference)] = (reference, opened.VmDefinition);
        }

        return reply;

        async Task<OpenBackupReply> CallAsync(BackupConnection connection) => await connection.OpenAsync(new()
        {
            Reference = reference,
            Namespace = StoredBackup.NamespaceIn(reference),
            Base = await findBase(),
            RandomAccess = startId.Length == 0,
        });
    }
}
