using System.CommandLine;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Backups;

/// <summary>The result of a check for one backup. A null name stands for a repository without a readable backup.</summary>
/// <param name="Failure">Concerns the whole repository.</param>
internal sealed record CheckedBackup(string Volume, string? Name, BackupLoss? Damage, string? Failure);

/// <summary>The options and the output of the commands for damaged backups, on a cluster and locally.</summary>
internal static class CheckReport
{
    public const string CheckHelp = "Read backups back, and report those that cannot be restored. Exits with 1 if it finds damage";
    public const string RepairHelp = "Check backups, save what is intact, and store the lost data again from snapshots and volumes";

    public static Option<bool> Quick { get; } = new("--quick") { Description = "Only look for missing and truncated files" };

    public static Option<bool> Full { get; } = new("--full")
    {
        Description = "Read the whole snapshot, and reuse only stored data that has just been read back",
    };

    public static Option<bool> SkipDamaged { get; } = new("--skip-damaged")
    {
        Description = "Restore zeroes for the blocks that the backup has lost, and list them",
    };

    public static Argument<string?> Volume { get; } = new("volume")
    {
        Description = "Only the backups of this volume (default: all)",
        Arity = ArgumentArity.ZeroOrOne,
    };

    /// <summary>A new value for <see cref="BackupCheck.RequestAnnotation"/>.</summary>
    public static string Request(string prefix = "read") => $"{prefix}-{Guid.NewGuid():N}";

    public static string RequestOf(ParseResult parsed) => parsed.GetValue(Quick) ? Request(BackupCheck.QuickPrefix) : Request();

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

    public static void WriteSkipped(string volume, BackupLoss? loss)
    {
        Console.WriteLine(loss is null
            ? $"{volume}: no block is skipped"
            : $"{volume}: {Documents.Size(loss.LostBytes)} are lost, and read as zeroes. Check its filesystem. In bytes, OFFSET+LENGTH:");
        foreach (string range in loss?.Ranges ?? [])
        {
            Console.WriteLine($"  {Printable.Of(range)}");
        }

        if (loss?.LostBytes > loss?.Ranges.Sum(range => long.TryParse(range.Split('+')[^1], out long length) ? length : 0))
        {
            Console.WriteLine("  and more. After the restore, the log of colo-backup lists up to 10,000");
        }
    }

    private static string Describe(CheckedBackup backup) => backup.Damage!.LostBytes > 0
        ? $"{backup.Name} has lost {Documents.Size(backup.Damage.LostBytes)}"
        : $"{backup.Name} is lost: {backup.Damage.Message}";
}
