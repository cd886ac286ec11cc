using System.Collections.Concurrent;
using Colo.Backup.Restic;
using Colo.Backup.Stores;
using Colo.Contracts;

namespace Colo.Backup.Checks;

/// <summary>Says which backups of a repository can be restored, given the damage that is known.</summary>
internal sealed class Verdict
{
    /// <summary>A prune changes the index a few times.</summary>
    private const int Attempts = 5;

    /// <summary>By restic's ID. The value is null for a backup that is whole.</summary>
    public ConcurrentDictionary<string, BackupDamage?> Backups { get; } = new(StringComparer.Ordinal);

    /// <summary>The faults that a repair removes. They can stop restic, even if they cost no backup.</summary>
    public List<string> Defects { get; } = [];

    public BackupException? Mixed { get; private init; }

    /// <summary>There is nothing that a repair or an upload could heal.</summary>
    public bool IsClean =>
        Defects.Count == 0 && Backups.Values.All(damage => damage?.Cause.Reason != nameof(FailureReason.DamagedRepository));

    public static async Task<Verdict> ReadAsync(Repository repository, BackupFiles files, CancellationToken token)
    {
        for (int attempt = 1; ; attempt++)
        {
            // A backup is written after its index file, so this order misses no blob.
            List<StoredFile> backups = await repository.ListAsync(Repository.Snapshots, token);
            BlobIndex index = await BlobIndex.LoadAsync(repository, token);
            Verdict verdict = new() { Mixed = index.Inventory.IsMixed ? BackupException.Mixed(repository.Path) : null };
            verdict.Defects.AddRange(index.Inventory.DescribeDamage().Append(repository.Defect).OfType<string>());
            foreach (StoredFile file in backups)
            {
                await verdict.AddAsync(repository, files, index, file, token);
            }

            if (verdict.IsClean || !await index.Inventory.IsOutdatedAsync(repository, token))
            {
                return verdict;
            }

            if (attempt == Attempts)
            {
                throw new BackupException(FailureReason.RepositoryLocked, $"another process keeps changing {repository.Path}");
            }
        }
    }

    public static BackupDamage Lost(BackupException cause) => new() { Cause = BackupException.Describe(cause) };

    private async Task AddAsync(Repository repository, BackupFiles files, BlobIndex index, StoredFile file, CancellationToken token)
    {
        BackupFile? backup = null;
        try
        {
            if ((backup = await files.TryReadAgainAsync(repository, file, token)) is not null)
            {
                DiskContent content = await DiskContent.RecoverAsync(repository, index, backup, token);
                Backups[file.Name] = LostBlocks.Describe(backup.Stored, content, content.MissingPositions());
                if (Defects.Count == 0 && content.DependsOn([.. index.Inventory.Unlisted]))
                {
                    Defects.Add("the index lacks packs that a backup needs");
                }
            }
        }
        catch (BackupException e) when (e.IsBadFile)
        {
            Backups[file.Name] = Lost(e);
            Defects.AddRange(backup is null && e.Damage is not null ? [$"the snapshot file {file.Name} is damaged"] : []);
        }
    }
}
