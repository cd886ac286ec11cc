using Colo.Cli.Installation.Local;
using Colo.Cli.Output;
using Colo.Cli.Snapshots;
using Colo.Contracts;

namespace Colo.Cli.Backups;

/// <summary>Checks and repairs the backups in a directory.</summary>
internal sealed class DirectoryChecks(DirectoryBackups backups) : IBackupChecks
{
    private readonly BackupProcess process = backups.Process;

    /// <summary>The installation's backups from before the listing. A later one is not in that listing, although it exists.</summary>
    private readonly HashSet<string?> known = [.. SnapshotsOf(backups.Local).Select(snapshot => snapshot.Backup?.Reference)];

    public async Task<IReadOnlyList<CheckedBackup>> CheckAsync(string? volume, string request, CancellationToken token)
    {
        List<CheckedBackup> results = [];
        foreach (Repository repository in await SelectAsync(volume, token))
        {
            results.AddRange(await CheckAsync(repository, request, token));
        }

        return results;
    }

    public async Task<IReadOnlyList<CheckedBackup>> RepairAsync(string? volume, CancellationToken token)
    {
        List<CheckedBackup> results = [];
        foreach (Repository repository in await SelectAsync(volume, token))
        {
            List<CheckedBackup> found = await CheckAsync(repository, CheckRequests.New(BackupCheck.RepairPrefix), token);
            if (found.TrueForAll(one => one.Failure is null) && (repository.HasBadFile || found.Exists(one => one.Damage is not null)))
            {
                await TryHealAsync(repository, token);

                // An upload replaces a backup whose gaps it fills.
                HashSet<string> listed = [.. (await process.ListAsync(token)).Select(backup => backup.Reference)];
                StoredBackup[] left = Array.FindAll(repository.Backups, one => one.Unreadable is null || listed.Contains(one.Reference));
                found = await CheckAsync(repository with { Backups = left }, CheckRequests.New(BackupCheck.QuickPrefix), token);
            }

            results.AddRange(found);
        }

        return results;
    }

    /// <summary>Uploads the snapshots that the installation still has, and then a new one.</summary>
    private async Task TryHealAsync(Repository repository, CancellationToken token)
    {
        try
        {
            (LocalLayout layout, DirectoryUploads uploads) = (backups.Local.Layout, new(backups));
            LocalState state = LocalState.LoadRequired(layout);
            LocalVolume volume = state.Volumes.FirstOrDefault(known => DirectoryUploads.RepositoryOf(known) == repository.Path)
                ?? throw new CommandException(ExitCode.Failed, "this installation does not have the volume");
            foreach (LocalSnapshot kept in SnapshotStore.Load(layout, state).Where(one => one.IsUsable && one.VolumeUid == volume.Uid))
            {
                if (kept.BackupDirectory == backups.Place || repository.Backups.Any(backup => backup.Snapshot.Id == kept.Id))
                {
                    await uploads.UploadAsync(volume, kept, isFull: false, token);
                }
            }

            await uploads.TakeAsync(new(SnapshotVerb.Create) { Volumes = [volume.Name] }, isFull: false, token);
        }
        catch (CommandException e)
        {
            await Console.Error.WriteLineAsync(Printable.Of($"{repository.Volume} has no new backup: {e.Message}"));
        }
    }

    private async Task<List<CheckedBackup>> CheckAsync(Repository repository, string request, CancellationToken token)
    {
        List<CheckedBackup> results = [];
        Dictionary<string, CheckBackupReply> replies = new(StringComparer.Ordinal);
        ProgressLines lines = new(repository.Volume);
        foreach (CatalogEntry? backup in repository.Backups.Select(DirectoryBackups.EntryOf).DefaultIfEmpty())
        {
            CheckBackupRequest call = BackupCheck.Call(repository.Path, backup?.Id() ?? "", request);
            CheckBackupReply reply;
            while ((reply = await process.CallAsync((client, options) => client.CheckAsync(call, options), token))
                is { IsRunning: true, Failure: null or { Reason: "DamagedRepository" } })
            {
                lines.Print(ProgressLines.Describe(100.0 * reply.DoneBytes / Math.Max(1, reply.TotalBytes), 0, null));
                await Task.Delay(DirectoryBackups.Poll, token);
            }

            replies[backup?.Reference ?? ""] = reply;
            results.Add(new(
                repository.Volume,
                backup?.ShortId(),
                reply.Damage is null ? null : BackupLoss.Of(reply.Damage),
                reply.Failure is null ? null : BackupProcess.Failed(reply.Failure).Message));
        }

        await NoteAsync(repository, replies, hasReadData: !request.StartsWith(BackupCheck.QuickPrefix, StringComparison.Ordinal), token);
        return results;
    }

    /// <summary>Stores the results where the web page reads them. Without an installation, there is no such page.</summary>
    private async Task NoteAsync(
        Repository repository, Dictionary<string, CheckBackupReply> replies, bool hasReadData, CancellationToken token)
    {
        foreach (LocalSnapshot snapshot in SnapshotsOf(backups.Local).Where(one => known.Contains(one.Backup?.Reference)))
        {
            if (snapshot is not { IsUsable: true, Backup: { Reference: { } reference } noted } || noted.Target != backups.Place
                || StoredBackup.RepositoryIn(reference) != repository.Path)
            {
                continue;
            }

            BackupLoss? damage = replies.GetValueOrDefault(reference) switch
            {
                null => new() { Reason = "NoSuchBackup", Message = "Its file in the repository is missing or unreadable." },
                { Damage: { } found } => BackupLoss.Of(found),
                { Failure: null } when hasReadData => null,
                _ => noted.Damage,
            };
            SnapshotRequest note = new(SnapshotVerb.NoteBackup, snapshot.Name) { Backup = noted with { Damage = damage } };
            if (damage != noted.Damage && await new LocalSnapshotClient(backups.Local).TrySendAsync(note, token) is null)
            {
                new SnapshotStore(backups.Local.Layout, LocalState.LoadRequired(backups.Local.Layout)).NoteBackup(note);
            }
        }
    }

    private static IReadOnlyList<LocalSnapshot> SnapshotsOf(LocalInstallation local) =>
        File.Exists(local.Layout.Snapshots) && File.Exists(local.Layout.State) ? new LocalSnapshotClient(local).Stored : [];

    /// <summary>A repository without a readable backup is always included, because its volume is unknown.</summary>
    private async Task<Repository[]> SelectAsync(string? volume, CancellationToken token)
    {
        ListBackupsReply all = await process.ListAllAsync(token);
        ILookup<string, StoredBackup> byPath =
            all.Backups.ToLookup(one => StoredBackup.RepositoryIn(one.Reference), StringComparer.Ordinal);
        Repository[] chosen =
        [
            .. byPath.Select(group => group.Key).Union(all.Skipped.Keys, StringComparer.Ordinal)
                .Select(path => new Repository(path, [.. byPath[path]], all.Skipped.ContainsKey(path)))
                .Where(repository => volume is null || repository.Volume == volume || repository.Backups.Length == 0),
        ];
        return chosen.Length > 0 ? chosen : throw new CommandException(
            ExitCode.Usage, $"no backups{(volume is null ? "" : $" of '{volume}'")} in {backups.Place}");
    }

    private sealed record Repository(string Path, StoredBackup[] Backups, bool HasBadFile)
    {
        public string Volume => Backups is [.., { Tags.Volume: [_, ..] name }] ? name : Path;
    }
}
