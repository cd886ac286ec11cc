using System.Globalization;
using Colo.Contracts;

namespace Colo.Operator.Backups;

/// <summary>Cuts the list of a target into pages that fit into a ConfigMap.</summary>
internal static class CatalogPages
{
    /// <summary>The data of a ConfigMap may have 1 MiB.</summary>
    private const int MaxBytes = 1_000_000;

    private const int MaxWarnings = 20;

    public static byte[] Failed(BackupFailure failure) => BackupCatalog.Encode(new([]) { Error = Describe(failure) });

    /// <param name="after">The last reference of the former page, or empty.</param>
    public static byte[] Encode(ListBackupsReply listed, string after)
    {
        listed = WithoutCopies(listed);

        // With a wrong password, an empty list would look like an empty target.
        if ((listed.Failure ?? (listed.Backups.Count == 0 ? listed.Skipped.Values.FirstOrDefault() : null)) is { } failure)
        {
            return Failed(failure);
        }

        CatalogEntry[] rest =
        [
            .. listed.Backups.Where(backup => string.CompareOrdinal(backup.Reference, after) > 0)
                .OrderBy(backup => backup.Reference, StringComparer.Ordinal).Select(EntryOf),
        ];
        string[] warnings = after.Length == 0 ? [.. WarningsOf(listed)] : [];
        for (int count = rest.Length; ; count = count * 3 / 4)
        {
            CatalogPage page = new(rest[..count]) { Next = count < rest.Length ? rest[count - 1].Reference : null, Warnings = warnings };
            if (BackupCatalog.Encode(page) is { Length: <= MaxBytes } encoded)
            {
                return encoded;
            }
        }
    }

    private static ListBackupsReply WithoutCopies(ListBackupsReply listed)
    {
        ListBackupsReply kept = new() { Failure = listed.Failure, Skipped = { listed.Skipped } };
        foreach (StoredBackup backup in listed.Backups)
        {
            if (BackupOwners.RefusalOf(backup) is { } refusal)
            {
                kept.Skipped[backup.Reference[..backup.Reference.LastIndexOf('/')]] = refusal;
            }
            else
            {
                kept.Backups.Add(backup);
            }
        }

        return kept;
    }

    private static IEnumerable<string> WarningsOf(ListBackupsReply listed) => listed.Skipped
        .Select(skipped => $"{Printable.Of(skipped.Key)}: {Describe(skipped.Value)}").Order(StringComparer.Ordinal).Take(MaxWarnings)
        .Concat(listed.Skipped.Count > MaxWarnings ? [$"{listed.Skipped.Count - MaxWarnings} more repositories cannot be read"] : []);

    private static string Describe(BackupFailure failure) => $"{failure.Reason}: {BackupConnection.TextOf(failure)}";

    private static CatalogEntry EntryOf(StoredBackup backup)
    {
        BackupTags tags = backup.Tags ?? new();
        DateTimeOffset taken = DateTimeOffset.FromUnixTimeMilliseconds(backup.Snapshot.TimeUnixMilliseconds);
        return new(backup.Reference, taken, backup.Snapshot.SizeBytes)
        {
            Unreadable = backup.Unreadable is { } gaps ? BackupLoss.Of(gaps) : null,
            Snapshot = TextOrNull(tags.SnapshotName),
            Volume = TextOrNull(tags.Volume),
            Claim = tags.ClaimName.Length == 0 ? null : Printable.Of($"{tags.ClaimNamespace}/{tags.ClaimName}"),
            VolumeMode = TextOrNull(tags.VolumeMode),
            Filesystem = TextOrNull(tags.Filesystem),
            StorageClass = TextOrNull(tags.StorageClass),
            AccessModes = TextOrNull(tags.AccessModes),
            ClaimLabels = TextOrNull(tags.ClaimLabels),
            GivenName = TextOrNull(tags.GivenName),
            Vm = TextOrNull(tags.Vm),
            Group = TextOrNull(tags.Group),
            GroupSize = int.TryParse(tags.GroupSize, CultureInfo.InvariantCulture, out int size) ? size : null,
            DeletedAt = backup.DeletedAt,
            PurgeAt = backup.PurgeAt,
        };
    }

    private static string? TextOrNull(string tag) => tag.Length == 0 ? null : Printable.Of(tag);
}
