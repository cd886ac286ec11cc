using System.Diagnostics;
using Colo.Cli.Installation.Local;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Backups;

/// <summary>Stores the snapshots of a local installation in a directory.</summary>
internal sealed class DirectoryUploads(DirectoryBackups backups)
{
    /// <summary>How long an upload waits for another copy of its snapshot, or for an agent's restart.</summary>
    private static readonly TimeSpan SourceTolerance = TimeSpan.FromSeconds(30);

    private readonly LocalSnapshotClient snapshots = new(backups.Local);

    public static string RepositoryOf(LocalVolume volume) => $"{StoredBackup.LocalNamespace}/{volume.Uid}";

    /// <summary>Keeps the new snapshot, because the next backup reads only the differences from it.</summary>
    /// <param name="request">Creates a snapshot, unless it names one.</param>
    /// <returns>False if a backup lacks blocks that no copy could read.</returns>
    public async Task<bool> TakeAsync(SnapshotRequest request, bool isFull, CancellationToken token)
    {
        LocalState state = LocalState.LoadRequired(backups.Local.Layout);
        IReadOnlyList<LocalSnapshot> former = snapshots.Stored;
        IReadOnlyList<LocalSnapshot>? named = request.Name is null ? null : SnapshotStore.Named(former, request.Name);
        Queue<LocalSnapshot> pending =
            new(named ?? (await snapshots.SendAsync(request with { BackupDirectory = backups.Place }, token)).Taken);
        bool isComplete = true;
        try
        {
            while (pending.TryPeek(out LocalSnapshot? snapshot))
            {
                LocalVolume volume = state.Volumes.First(known => known.Uid == snapshot.VolumeUid);
                UploadBackupReply done = await UploadAsync(volume, snapshot, isFull, token);
                pending.Dequeue();
                string id = new CatalogEntry(done.Reference, snapshot.Time!.Value, snapshot.SizeBytes).ShortId();
                isComplete &= done.Unreadable is null;
                Console.WriteLine(done.Unreadable is { } gaps
                    ? $"backup {id} of {volume.Name} is incomplete: {gaps.Cause.Message}"
                    : $"backup {id} of {volume.Name} is complete. It has added {Documents.Size(done.StoredBytes)}");
                BackupStatus? stored = done.Unreadable is null ? new() { Target = backups.Place, Reference = done.Reference } : null;
                await snapshots.SendAsync(new(SnapshotVerb.NoteBackup, snapshot.Name) { Backup = stored }, token);
                await DeleteAsync(former.Where(s => s.IsUsable && s.VolumeUid == volume.Uid && s.BackupDirectory == backups.Place));
            }
        }
        catch (CommandException e) when (e.Code != ExitCode.NotRunning)
        {
            await DeleteAsync(pending);
            throw;
        }

        return isComplete;

        async Task DeleteAsync(IEnumerable<LocalSnapshot> unneeded)
        {
            foreach (LocalSnapshot snapshot in named is null ? unneeded : [])
            {
                try
                {
                    await snapshots.SendAsync(new(SnapshotVerb.Delete, snapshot.Name), token);
                }
                catch (CommandException e)
                {
                    await Console.Error.WriteLineAsync($"the snapshot {snapshot.Name} was not deleted: {e.Message}");
                }
            }
        }
    }

    public async Task<UploadBackupReply> UploadAsync(LocalVolume volume, LocalSnapshot snapshot, bool isFull, CancellationToken token)
    {
        UploadBackupRequest upload = new()
        {
            Repository = RepositoryOf(volume),
            Full = isFull,
            Snapshot = new()
            {
                Id = snapshot.Id,
                Owner = snapshot.Uid,
                SizeBytes = snapshot.SizeBytes,
                TimeUnixMilliseconds = snapshot.Time!.Value.ToUnixTimeMilliseconds(),
            },
            Tags = new()
            {
                Volume = volume.Name,
                SnapshotName = snapshot.Name,
                Group = snapshot.Group ?? (snapshot.Vm is null ? "" : snapshot.Name),
                GroupSize = $"{snapshot.Vm?.Disks}",
                Vm = snapshot.Vm?.Name ?? "",
                Consistency = $"{snapshot.Vm?.Consistency}",
            },
            VmDefinition = snapshot.Vm?.Definition ?? "",
        };
        SnapshotRequest locate = new(SnapshotVerb.Locate, snapshot.Name);
        ProgressLines lines = new(volume.Name);
        for (long workedAt = Stopwatch.GetTimestamp(); ; await Task.Delay(DirectoryBackups.Poll, token))
        {
            // A loop that another command restarts is absent for a moment. The upload continues from the former exports.
            if (await snapshots.TrySendAsync(locate, token) is { } located)
            {
                upload.Sources.Clear();
                upload.Sources.Add(
                    located.Locations.Where(one => one.Id == snapshot.Id).Select(one => one.For(ExportTicket.BackupReader)));
            }

            UploadBackupReply reply = await backups.Process.CallAsync((client, options) => client.UploadAsync(upload, options), token);
            if (reply.Reference.Length > 0)
            {
                return reply;
            }

            workedAt = reply.Failure is null && upload.Sources.Count > 0 ? Stopwatch.GetTimestamp() : workedAt;
            if (reply.Failure is { Reason: not "SourceUnavailable" } || Stopwatch.GetElapsedTime(workedAt) > SourceTolerance)
            {
                throw BackupProcess.Failed(reply.Failure ?? new() { Reason = "SourceUnavailable", Message = "no node holds the snapshot" });
            }

            lines.Print(reply.Failure?.Message ?? ProgressLines.Describe(
                reply.TotalBytes > 0 ? 100.0 * reply.DoneBytes / reply.TotalBytes : 0,
                reply.BytesPerSecond,
                reply.RemainingMilliseconds > 0 ? TimeSpan.FromMilliseconds(reply.RemainingMilliseconds) : null));
        }
    }
}
