using Colo.Cli.Installation.Cluster;
using Colo.Contracts;

namespace Colo.Cli.Backups;

/// <summary>The names under which a user knows the snapshot of a backup.</summary>
internal static class BackupNames
{
    public static string UserNamespace(this CatalogEntry backup) => (backup.Claim ?? backup.Reference).Split('/')[0];

    public static string? SnapshotName(this CatalogEntry backup)
    {
        string prefix = SnapshotClient.ObjectName("", SnapshotClient.ParseClaim(backup.Claim));
        return backup.GivenName
            ?? (backup.Snapshot?.StartsWith(prefix, StringComparison.Ordinal) == true ? backup.Snapshot[prefix.Length..] : backup.Snapshot);
    }

    public static string? GroupName(this CatalogEntry backup) => backup.Group is null ? null
        : backup.GivenName ?? SnapshotClient.GivenGroupName(backup.Group, SnapshotClient.ParseClaim(backup.Claim)?.Namespace);

    /// <summary>The backup with this ID, or else those of the one snapshot or group with this name. Null if there is none.</summary>
    public static CatalogEntry[]? Named(this IReadOnlyList<CatalogEntry> backups, string name)
    {
        CatalogEntry[] found = backups.FirstOrDefault(backup => backup.HasId(name)) is { } identified ? [identified]
            : [.. backups.Where(backup => backup.SnapshotName() == name || backup.GroupName() == name)];

        // A name may have been used again.
        found = found.Any(backup => backup.DeletedAt is null) ? [.. found.Where(backup => IsLive(backup, found))] : found;
        return found.DistinctBy(backup => (backup.Group ?? backup.Reference, backup.Time)).Count() switch
        {
            0 => null,
            1 => found,
            _ => throw new CommandException(
                ExitCode.Usage, $"'{name}' can mean the backups {string.Join(", ", found.Select(b => b.ShortId()))}. Give an ID"),
        };
    }

    /// <summary>A group stays whole if only some of its members were deleted.</summary>
    private static bool IsLive(CatalogEntry backup, CatalogEntry[] all) =>
        all.Any(other => other.DeletedAt is null
            && (other.Group ?? other.Reference, other.Time) == (backup.Group ?? backup.Reference, backup.Time));
}
