using System.CommandLine;
using System.Globalization;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Local;
using Colo.Cli.Snapshots;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Backups;

/// <summary>Backups in a directory. The command itself runs colo-backup, so that the installation never stores the password.</summary>
internal sealed class DirectoryBackups(LocalInstallation local, BackupProcess process, string directory) : IBackups
{
    public static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(100);

    public LocalInstallation Local => local;

    public BackupProcess Process => process;

    public string Place => directory;

    /// <summary>If true, an open backup has zeroes for the blocks that it has lost.</summary>
    public bool SkipsDamaged { get; set; }

    /// <summary>Does not create the directory, because a missing one may be a disk that is not mounted.</summary>
    /// <param name="option">Names the directory. Any other than --from is for a new backup.</param>
    public static async Task<DirectoryBackups> OpenAsync(
        IInstallation installation, ParseResult parsed, CancellationToken token, string option = BackupOptions.From)
    {
        LocalInstallation local = (LocalInstallation)installation;
        bool isForNewBackup = option != BackupOptions.From;
        KnownDirectory directory = await KnownDirectory.FindAsync(local.Layout, option, parsed.GetValue<string>(option), token);
        Secret password = BackupPassword.Read(parsed, isForNewBackup);
        await (isForNewBackup ? directory.MarkAsync(token) : Task.CompletedTask);
        return new(local, await BackupProcess.StartAsync(directory.FullPath, directory.IsMarked, password, token), directory.FullPath);
    }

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

    public async Task<CatalogEntry[]> ListAsync(CancellationToken token) => [.. (await process.ListAsync(token)).Select(EntryOf)];

    /// <summary>Opens the backup, so that one that is unreadable leaves no volume or VM behind.</summary>
    public async Task<SnapshotRow> ImportAsync(CatalogEntry backup, CancellationToken token)
    {
        await OpenAsync(backup.Reference, token);
        return new(new()
        {
            Metadata = new() { Name = LocalSnapshots.BackupPrefix + backup.Id() },
            Spec = new() { Backup = backup.Reference },
            Status = new() { Phase = SnapshotPhase.Ready, Size = new(backup.SizeBytes) },
        });
    }

    public async Task<string> ReadDefinitionAsync(SnapshotRow imported, CancellationToken token) =>
        (await OpenAsync(imported.Snapshot.Spec.Backup!, token)).Backup.VmDefinition;

    public FillWatch Watch(SnapshotRow imported, ObjectKey volume)
    {
        return new(local, volume.Name, OfferAsync)
        {
            Afterwards = "Repeat this command to continue the restore",
            DefaultTimeout = TimeSpan.MaxValue,
        };

        // The offer is repeated, because a restarted control loop has forgotten it.
        async Task<ReplicatedVolumeStatus?> OfferAsync(CancellationToken token)
        {
            SnapshotLocation location = (await OpenAsync(imported.Snapshot.Spec.Backup!, token)).Location;
            await new LocalSnapshotClient(local).TrySendAsync(new(SnapshotVerb.Offer, imported.Name) { Location = location }, token);
            return await local.Volumes.StatusOfAsync(volume, token);
        }
    }

    /// <param name="isRandom">The reader wants only parts of it.</param>
    public async Task<OpenBackupReply> OpenAsync(string reference, CancellationToken token, bool isRandom = false)
    {
        OpenBackupRequest request = new() { Reference = reference, SkipDamaged = SkipsDamaged, RandomAccess = isRandom };
        for (; ; await Task.Delay(Poll, token))
        {
            OpenBackupReply reply = await process.CallAsync((client, options) => client.OpenAsync(request, options), token);
            if ((reply.Failure is null ? reply.Location : throw BackupProcess.Failed(reply.Failure)) is not null)
            {
                return reply;
            }
        }
    }

    public ValueTask DisposeAsync() => process.DisposeAsync();
}
