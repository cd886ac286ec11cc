using System.CommandLine;
using Colo.Cli.Installation.Local;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Backups;

/// <summary>Checks and repairs the backups in a directory.</summary>
internal static class LocalCheckCommands
{
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(100);

    public static Command Check()
    {
        Command command = new("check", CheckReport.CheckHelp)
        {
            CheckReport.Volume, LocalBackupCommands.From, BackupPassword.File, CheckReport.Quick,
        };
        command.SetAction(async (parsed, token) =>
        {
            await using BackupProcess process = await LocalBackupCommands.StartReaderAsync(parsed, token);
            List<CheckedBackup> results = [];
            foreach (Repository repository in await SelectAsync(parsed, process, token))
            {
                results.AddRange(await CheckAsync(process, repository, CheckReport.RequestOf(parsed), token));
            }

            return CheckReport.Write(results, wasRepaired: false);
        });
        return command;
    }

    public static Command Repair()
    {
        Command command = new("repair", CheckReport.RepairHelp) { CheckReport.Volume, LocalBackupCommands.From, BackupPassword.File };
        command.SetAction(async (parsed, token) =>
        {
            await using BackupProcess process = await LocalBackupCommands.StartReaderAsync(parsed, token);
            List<CheckedBackup> results = [];
            foreach (Repository repository in await SelectAsync(parsed, process, token))
            {
                List<CheckedBackup> found = await CheckAsync(process, repository, CheckReport.Request(BackupCheck.RepairPrefix), token);
                if (found.TrueForAll(one => one.Failure is null) && (repository.HasBadFile || found.Exists(one => one.Damage is not null)))
                {
                    await TryHealAsync(parsed, process, repository, token);

                    // An upload replaces a backup whose gaps it fills.
                    HashSet<string> listed = [.. (await process.ListAsync(token)).Select(backup => backup.Reference)];
                    StoredBackup[] left =
                        Array.FindAll(repository.Backups, one => one.Unreadable is null || listed.Contains(one.Reference));
                    found = await CheckAsync(
                        process, repository with { Backups = left }, CheckReport.Request(BackupCheck.QuickPrefix), token);
                }

                results.AddRange(found);
            }

            return CheckReport.Write(results, wasRepaired: true);
        });
        return command;
    }

    /// <summary>Uploads the snapshots that the installation still has, and then a new one.</summary>
    private static async Task TryHealAsync(ParseResult parsed, BackupProcess process, Repository repository, CancellationToken token)
    {
        try
        {
            LocalLayout layout = parsed.Layout();
            LocalState state = LocalState.LoadRequired(layout);
            LocalVolume volume = state.Volumes.FirstOrDefault(known => LocalBackupCommands.RepositoryOf(known) == repository.Path)
                ?? throw new CommandException(ExitCode.Failed, "this installation does not have the volume");
            string directory = LocalBackupCommands.DirectoryOf(parsed, LocalBackupCommands.From);
            foreach (LocalSnapshot kept in SnapshotStore.Load(layout, state).Where(one => one.IsUsable && one.VolumeUid == volume.Uid))
            {
                if (kept.BackupDirectory == directory || repository.Backups.Any(backup => backup.Snapshot.Id == kept.Id))
                {
                    await LocalBackupCommands.UploadAsync(layout, process, volume, kept, isFull: false, token);
                }
            }

            SnapshotRequest request = new(SnapshotVerb.Create, null) { Volumes = [volume.Name], BackupDirectory = directory };
            await LocalBackupCommands.TakeAsync(layout, request, process, isFull: false, token);
        }
        catch (CommandException e)
        {
            await Console.Error.WriteLineAsync(Printable.Of($"{repository.Volume} has no new backup: {e.Message}"));
        }
    }

    private static async Task<List<CheckedBackup>> CheckAsync(
        BackupProcess process, Repository repository, string request, CancellationToken token)
    {
        List<CheckedBackup> results = [];
        ProgressLines lines = new(repository.Volume);
        foreach (CatalogEntry? backup in repository.Backups.Select(LocalBackupCommands.EntryOf).DefaultIfEmpty())
        {
            CheckBackupRequest call = BackupCheck.Call(repository.Path, backup?.Id() ?? "", request);
            CheckBackupReply reply;
            while ((reply = await process.CallAsync((client, options) => client.CheckAsync(call, options), token))
                is { IsRunning: true, Failure: null or { Reason: "DamagedRepository" } })
            {
                lines.Print(ProgressLines.Describe(100.0 * reply.DoneBytes / Math.Max(1, reply.TotalBytes), 0, null));
                await Task.Delay(Poll, token);
            }

            results.Add(new(
                repository.Volume,
                backup?.ShortId(),
                reply.Damage is null ? null : BackupLoss.Of(reply.Damage),
                reply.Failure is null ? null : BackupProcess.Failed(reply.Failure).Message));
        }

        return results;
    }

    /// <summary>A repository without a readable backup is always included, because its volume is unknown.</summary>
    private static async Task<Repository[]> SelectAsync(ParseResult parsed, BackupProcess process, CancellationToken token)
    {
        string? volume = parsed.GetValue(CheckReport.Volume);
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
            ExitCode.Usage, $"no backups{(volume is null ? "" : $" of '{volume}'")} in {parsed.GetValue(LocalBackupCommands.From)}");
    }

    private sealed record Repository(string Path, StoredBackup[] Backups, bool HasBadFile)
    {
        public string Volume => Backups is [.., { Tags.Volume: [_, ..] name }] ? name : Path;
    }
}
