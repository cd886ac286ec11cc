using Colo.Cli.Output;
using Colo.Cli.Snapshots;
using Colo.Contracts;

namespace Colo.Cli.Backups;

/// <summary>The result of a check for one backup. A null name stands for a repository without a readable backup.</summary>
/// <param name="Failure">Concerns the whole repository.</param>
internal sealed record CheckedBackup(string Volume, string? Name, BackupLoss? Damage, string? Failure);

/// <summary>Checks the backups of a cluster's snapshots, or those in a directory.</summary>
internal interface IBackupChecks
{
    /// <param name="volume">Null: all.</param>
    /// <param name="request">A value of <see cref="CheckRequests.New"/>.</param>
    Task<IReadOnlyList<CheckedBackup>> CheckAsync(string? volume, string request, CancellationToken token);

    /// <summary>Saves what is intact, stores the lost data again, and checks the result.</summary>
    Task<IReadOnlyList<CheckedBackup>> RepairAsync(string? volume, CancellationToken token);
}

internal static class CheckReport
{
    public static int Write(IReadOnlyList<CheckedBackup> backups, bool wasRepaired)
    {
        foreach (IGrouping<string, CheckedBackup> volume in backups.GroupBy(backup => backup.Volume, StringComparer.Ordinal))
        {
            string[] failures = [.. volume.Select(backup => backup.Failure).OfType<string>().Distinct(StringComparer.Ordinal)];
            CheckedBackup[] damaged = [.. volume.Where(backup => backup.Damage is not null)];
            int count = volume.Count(backup => backup.Name is not null);
            string summary =
                damaged.Length > 0 ? $"damage in {damaged.Length} of" : failures.Length > 0 ? "a problem with" : "no damage in";
            Console.WriteLine(Printable.Of($"{volume.Key}: {summary} {count} {(count == 1 ? "backup" : "backups")}"));
            foreach (string line in damaged.Select(Describe).Concat(failures))
            {
                Console.WriteLine($"  {Printable.Of(line, maxLength: 800)}");
            }
        }

        if (wasRepaired && backups.Any(backup => backup.Damage is not null))
        {
            Console.WriteLine("No snapshot or volume has supplied the lost data. `restore --skip-damaged` returns what a backup still has");
        }

        return backups.Any(backup => backup.Damage is not null || backup.Failure is not null) ? ExitCode.Failed : ExitCode.Ok;
    }

    private static string Describe(CheckedBackup backup) => backup.Damage!.LostBytes > 0
        ? $"{backup.Name} has lost {Documents.Size(backup.Damage.LostBytes)}"
        : $"{backup.Name} is lost: {backup.Damage.Message}";
}
