using Colo.Contracts;
using Colo.Linux;

namespace Colo.Cli.Ui;

/// <summary>Looks whether local backups are still in their folders. It has no password, so it reads none of them.</summary>
internal sealed class BackupFolders
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(1);

    /// <summary>The last look into each folder. A share that hangs holds one thread, and gets no further call.</summary>
    private readonly Dictionary<string, Task<BackupStatus[]>> looks = new(StringComparer.Ordinal);

    /// <summary>Calls must not overlap.</summary>
    public async Task<IReadOnlySet<BackupStatus>> FindAsync(BackupStatus[] backups)
    {
        List<Task<BackupStatus[]>> started = [];
        foreach (IGrouping<string, BackupStatus> folder in backups.GroupBy(backup => backup.Target!, StringComparer.Ordinal))
        {
            if (looks.GetValueOrDefault(folder.Key) is not { IsCompleted: false })
            {
                started.Add(looks[folder.Key] = FileThread.RunAsync(() => folder.Where(IsStored).ToArray()));
            }
        }

        await ((Task)Task.WhenAll(started)).WaitAsync(Timeout).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return started.Where(look => look.IsCompletedSuccessfully).SelectMany(look => look.Result).ToHashSet();
    }

    /// <summary>A reference is REPOSITORY/ID. restic keeps each backup in snapshots/ID.</summary>
    private static bool IsStored(BackupStatus backup) => File.Exists(
        Path.Combine(backup.Target!, StoredBackup.RepositoryIn(backup.Reference!), "snapshots", Path.GetFileName(backup.Reference!)));
}
