using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Colo.Cli.Installation.Local;
using Colo.Cli.Output;
using Colo.Cli.Snapshots;
using Colo.Contracts;

namespace Colo.Cli.Backups;

/// <summary>Backups in a directory. The command itself runs colo-backup, so that the installation never stores the password.</summary>
internal static class LocalBackupCommands
{
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(100);

    /// <summary>How long an upload waits for another copy of its snapshot, or for an agent's restart.</summary>
    private static readonly TimeSpan SourceTolerance = TimeSpan.FromSeconds(30);

    private static readonly Option<string> To = new("--to")
    {
        Description = "Directory for the backups",
        HelpName = "DIR",
        Required = true,
    };

    public static Option<string> From { get; } = new("--from")
    {
        Description = "Directory with the backups",
        HelpName = "DIR",
        Required = true,
    };

    public static Argument<string> Backup { get; } =
        new("backup") { Description = "ID of a backup, or a volume or snapshot for its newest backup" };

    public static Command Create() => new("backup", "Keep encrypted, incremental backups in a directory, in restic's format")
    {
        Take(), List(), Restore(), LocalExportCommands.OfBackup(), LocalCheckCommands.Check(), LocalCheckCommands.Repair(),
    };

    public static string RepositoryOf(LocalVolume volume) => $"{StoredBackup.LocalNamespace}/{volume.Uid}";

    private static Command Take()
    {
        Argument<string[]> volumes = LocalSnapshotCommands.Volumes();
        Option<string?> existing = new("--snapshot") { Description = "Back up this snapshot instead of a new one", HelpName = "NAME" };
        Command command = new("create", "Take a snapshot, and store what has changed since the last backup")
        {
            volumes, To, BackupPassword.File, SnapshotOptions.Vm, existing, CheckReport.Full,
        };
        command.SetAction(async (parsed, token) =>
        {
            SnapshotRequest request = new(SnapshotVerb.Create, parsed.GetValue(existing))
            {
                Volumes = parsed.GetValue(volumes) ?? [],
                Vm = parsed.GetValue(SnapshotOptions.Vm),
                BackupDirectory = DirectoryOf(parsed, To),
            };
            if (request is { Name: not null } and ({ Vm: not null } or { Volumes.Count: > 0 }))
            {
                throw new CommandException(ExitCode.Usage, "--snapshot excludes a volume and --vm");
            }

            await using BackupProcess backups =
                await BackupProcess.StartAsync(request.BackupDirectory, BackupPassword.ReadForNewBackup(parsed), token);
            bool isComplete = await TakeAsync(parsed.Layout(), request, backups, parsed.GetValue(CheckReport.Full), token);
            return isComplete ? ExitCode.Ok : ExitCode.Failed;
        });
        return command;
    }

    /// <summary>Keeps the new snapshot, because the next backup reads only the differences from it.</summary>
    /// <returns>False if a backup lacks blocks that no copy could read.</returns>
    public static async Task<bool> TakeAsync(
        LocalLayout layout, SnapshotRequest request, BackupProcess backups, bool isFull, CancellationToken token)
    {
        string directory = request.BackupDirectory!;
        LocalState state = LocalState.LoadRequired(layout);
        IReadOnlyList<LocalSnapshot> former = SnapshotStore.Load(layout, state);
        IReadOnlyList<LocalSnapshot>? named = request.Name is null ? null : SnapshotStore.Named(former, request.Name);
        Queue<LocalSnapshot> pending = new(named ?? (await request.SendAsync(layout, LocalSnapshotCommands.RequestTimeout, token)).Taken);
        bool isComplete = true;
        try
        {
            while (pending.TryPeek(out LocalSnapshot? snapshot))
            {
                LocalVolume volume = state.Volumes.First(known => known.Uid == snapshot.VolumeUid);
                UploadBackupReply done = await UploadAsync(layout, backups, volume, snapshot, isFull, token);
                pending.Dequeue();
                string id = new CatalogEntry(done.Reference, snapshot.Time!.Value, snapshot.SizeBytes).ShortId();
                isComplete &= done.Unreadable is null;
                Console.WriteLine(done.Unreadable is { } gaps
                    ? $"backup {id} of {volume.Name} is incomplete: {gaps.Cause.Message}"
                    : $"backup {id} of {volume.Name} is complete. It has added {Documents.Size(done.StoredBytes)}");
                await DeleteAsync(former.Where(s => s.IsUsable && s.VolumeUid == volume.Uid && s.BackupDirectory == directory));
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
                    await new SnapshotRequest(SnapshotVerb.Delete, snapshot.Name)
                        .SendAsync(layout, LocalSnapshotCommands.RequestTimeout, token);
                }
                catch (CommandException e)
                {
                    await Console.Error.WriteLineAsync($"the snapshot {snapshot.Name} was not deleted: {e.Message}");
                }
            }
        }
    }

    public static async Task<UploadBackupReply> UploadAsync(
        LocalLayout layout, BackupProcess backups, LocalVolume volume, LocalSnapshot snapshot, bool isFull, CancellationToken token)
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
        for (long workedAt = Stopwatch.GetTimestamp(); ; await Task.Delay(Poll, token))
        {
            // A loop that another command restarts is absent for a moment. The upload continues from the former exports.
            if (await new ControlClient(layout).TrySendAsync(new(ControlVerb.Snapshots) { Snapshots = locate }, token) is { Snapshots: { } located })
            {
                upload.Sources.Clear();
                upload.Sources.Add(
                    located.Locations.Where(one => one.Id == snapshot.Id).Select(one => one.For(ExportTicket.BackupReader)));
            }

            UploadBackupReply reply = await backups.CallAsync((client, options) => client.UploadAsync(upload, options), token);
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

    private static Command List()
    {
        Command command = new("list", "Show the backups in a directory, oldest first") { From, BackupPassword.File, Documents.Format };
        command.SetAction(async (parsed, token) =>
        {
            await using BackupProcess backups = await StartReaderAsync(parsed, token);
            BackupTable.Write([.. (await backups.ListAsync(token)).Select(EntryOf)], parsed.GetValue(Documents.Format));
        });
        return command;
    }

    private static Command Restore()
    {
        Argument<string?> target = new("new-volume")
        {
            Description = "Name of the new volume (default: the former name)",
            Arity = ArgumentArity.ZeroOrOne,
        };
        Command command = new("restore", "Copy a backup into a new volume. Starts the agents if necessary, like `up`")
        {
            Backup, target, From, BackupPassword.File, CheckReport.SkipDamaged,
        };
        command.SetAction(async (parsed, token) =>
        {
            await using BackupProcess backups = await StartReaderAsync(parsed, token);
            CatalogEntry found = await FindAsync(parsed, backups, token);
            string name = SnapshotNames.RequireForVolume(parsed.GetValue(target) ?? found.Volume ?? "");
            await RestoreAsync(parsed.Layout(), backups, found, name, parsed.GetValue(CheckReport.SkipDamaged), token);
        });
        return command;
    }

    private static async Task RestoreAsync(
        LocalLayout layout, BackupProcess backups, CatalogEntry backup, string name, bool skips, CancellationToken token)
    {
        ReplicatedVolume volume = new()
        {
            Metadata = new() { Name = name },
            Spec = new() { Size = new(backup.SizeBytes), Source = new() { Snapshot = SourceOf(backup) } },
        };

        // A backup that cannot be opened must leave no volume behind.
        OpenBackupRequest request = new() { Reference = backup.Reference, SkipDamaged = skips };
        await OpenAsync(backups, request, token);
        await LocalSnapshotCommands.AddVolumesAsync(layout, [volume], token);
        LocalSnapshotCommands.Announce(name, await FillAsync(layout, backups, request, SourceOf(backup), name, token));
        if (skips)
        {
            BackupDamage? skipped = (await OpenAsync(backups, request, token)).Skipped;
            CheckReport.WriteSkipped(name, skipped is null ? null : BackupLoss.Of(skipped, int.MaxValue));
        }
    }

    public static async Task<CatalogEntry> FindAsync(ParseResult parsed, BackupProcess backups, CancellationToken token)
    {
        string wanted = parsed.GetValue(Backup)!;
        CatalogEntry[] all = [.. (await backups.ListAsync(token)).Select(EntryOf)];
        return all.LastOrDefault(entry => entry.HasId(wanted)) ?? all.LastOrDefault(entry => entry.Volume == wanted)
            ?? all.LastOrDefault(entry => entry.Snapshot == wanted)
            ?? throw new CommandException(ExitCode.Usage, $"no backup '{wanted}'. See `coloctl local backup list`");
    }

    public static string SourceOf(CatalogEntry backup) => LocalSnapshots.BackupPrefix + backup.Id();

    /// <summary>Offers the backup until the volume has its content.</summary>
    public static Task<ReplicatedVolumeStatus> FillAsync(
        LocalLayout layout, BackupProcess backups, OpenBackupRequest request, string source, string name, CancellationToken token)
    {
        FillWatch watch = new(name, OfferAsync) { Afterwards = "Repeat this command to continue the restore" };
        return watch.UntilReadyAsync(TimeSpan.MaxValue, token);

        // The offer is repeated, because a restarted control loop has forgotten it.
        async Task<ReplicatedVolumeStatus?> OfferAsync(CancellationToken cancel)
        {
            SnapshotRequest offer = new(SnapshotVerb.Offer, source) { Location = (await OpenAsync(backups, request, cancel)).Location };
            await new ControlClient(layout).TrySendAsync(new(ControlVerb.Snapshots) { Snapshots = offer }, cancel);
            return await LocalSnapshotCommands.StatusAsync(layout, name, cancel);
        }
    }

    public static async Task<OpenBackupReply> OpenAsync(BackupProcess backups, OpenBackupRequest request, CancellationToken token)
    {
        for (; ; await Task.Delay(Poll, token))
        {
            OpenBackupReply reply = await backups.CallAsync((client, options) => client.OpenAsync(request, options), token);
            if ((reply.Failure is null ? reply.Location : throw BackupProcess.Failed(reply.Failure)) is not null)
            {
                return reply;
            }
        }
    }

    public static Task<BackupProcess> StartReaderAsync(ParseResult parsed, CancellationToken token) =>
        BackupProcess.StartAsync(DirectoryOf(parsed, From), BackupPassword.Read(parsed), token);

    public static CatalogEntry EntryOf(StoredBackup backup) =>
        new(backup.Reference, DateTimeOffset.FromUnixTimeMilliseconds(backup.Snapshot.TimeUnixMilliseconds), backup.Snapshot.SizeBytes)
        {
            Snapshot = backup.Tags?.SnapshotName,
            Volume = backup.Tags?.Volume,
            Vm = backup.Tags?.Vm is [_, ..] vm ? vm : null,
            Group = backup.Tags is { Vm: [_, ..], Group: var group } ? group : null,
            GroupSize = int.TryParse(backup.Tags?.GroupSize, CultureInfo.InvariantCulture, out int size) ? size : null,
            DeletedAt = backup.DeletedAt,
            Unreadable = backup.Unreadable is { } gaps ? BackupLoss.Of(gaps) : null,
        };

    /// <summary>Does not create it, because a missing directory may be a disk that is not mounted.</summary>
    public static string DirectoryOf(ParseResult parsed, Option<string> option) => Directory.Exists(parsed.GetValue(option))
        ? Path.TrimEndingDirectorySeparator(Path.GetFullPath(parsed.GetValue(option)!))
        : throw new CommandException(ExitCode.Usage, $"{option.Name}: the directory '{parsed.GetValue(option)}' does not exist");
}
