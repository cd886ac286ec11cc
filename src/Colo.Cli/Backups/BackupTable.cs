using System.Globalization;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Backups;

internal static class BackupTable
{
    /// <summary>As restic shows an ID. A shorter prefix could be the name of a volume, such as db.</summary>
    private const int ShortIdLength = 8;

    public static string Id(this CatalogEntry backup) => backup.Reference[(backup.Reference.LastIndexOf('/') + 1)..];

    public static string ShortId(this CatalogEntry backup) => backup.Id()[..ShortIdLength];

    public static bool HasId(this CatalogEntry backup, string prefix) =>
        prefix.Length >= ShortIdLength && backup.Id().StartsWith(prefix, StringComparison.Ordinal);

    public static void Write(IReadOnlyList<CatalogEntry> backups, OutputFormat? format)
    {
        if (Documents.TryWrite(format, backups))
        {
            return;
        }

        TextTable.Write(backups, Columns(backups, format == OutputFormat.Wide), "no backups");
        foreach (CatalogEntry backup in backups.Where(backup => backup.Unreadable is not null))
        {
            Console.Error.WriteLine(Printable.Of($"{backup.ShortId()}: {backup.Unreadable!.Message}", maxLength: 800));
        }
    }

    private static IReadOnlyList<TextColumn<CatalogEntry>> Columns(IReadOnlyList<CatalogEntry> backups, bool wide)
    {
        TextColumn<CatalogEntry>[] columns =
        [
            new("ID", backup => backup.ShortId()),
            new("VOLUME", backup => backup.Claim ?? backup.Volume ?? ""),
            new("TIME (UTC)", backup => backup.Time.UtcDateTime.ToString("yyyy-MM-dd HH:mm:ss", CultureInfo.InvariantCulture)),
            new("SIZE", backup => new ByteQuantity(backup.SizeBytes).ToString()),
            new("SNAPSHOT", backup => backup.SnapshotName() ?? ""),
            .. backups.Any(backup => backup.DeletedAt is not null) ? [new("DELETED", Deletion)] : Array.Empty<TextColumn<CatalogEntry>>(),
            .. backups.Any(backup => backup.Unreadable is not null) ? [new("LACKS", Lack)] : Array.Empty<TextColumn<CatalogEntry>>(),
        ];
        return wide
            ? [.. columns, new("GROUP", backup => backup.GroupName() ?? ""), new("REFERENCE", backup => backup.Reference)]
            : TextTable.Fitting(backups, columns, ["SNAPSHOT", "SIZE"]);
    }

    private static string Lack(CatalogEntry backup) => backup.Unreadable is { } gaps ? Documents.Size(gaps.LostBytes) : "";

    private static string Deletion(CatalogEntry backup) => backup switch
    {
        { PurgeAt: { } end } => string.Create(CultureInfo.InvariantCulture, $"kept until {end.UtcDateTime:yyyy-MM-dd HH:mm}"),
        { DeletedAt: not null } => "yes",
        _ => "",
    };
}
