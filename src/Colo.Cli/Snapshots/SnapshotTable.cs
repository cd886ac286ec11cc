using System.Globalization;
using Colo.Cli.Installation;
using Colo.Cli.Output;
using Colo.Contracts;
using Spectre.Console;
using Column = Colo.Cli.Output.TextColumn<Colo.Cli.Installation.SnapshotRow>;

namespace Colo.Cli.Snapshots;

internal static class SnapshotTable
{
    /// <summary>These columns are left out in this order until the table fits.</summary>
    private static readonly string[] Optional = ["SIZE", "USED", "COPIES", "BACKUP", "AGE", "VOLUME"];

    /// <param name="none">What to say instead of an empty table.</param>
    public static void Write(IReadOnlyList<SnapshotRow> snapshots, bool namespaces, OutputFormat? format, string none)
    {
        if (Documents.TryWrite(format, snapshots.Select(row => row.Snapshot)))
        {
            return;
        }

        DateTimeOffset now = DateTimeOffset.UtcNow;
        SnapshotRow[] rows =
        [
            .. snapshots.OrderBy(row => row.Namespace, StringComparer.Ordinal).ThenBy(row => row.Status.Time ?? now)
                .ThenBy(row => row.Name, StringComparer.Ordinal),
        ];
        List<Column> columns = namespaces ? [new("NAMESPACE", row => row.Namespace)] : [];
        columns.AddRange(
        [
            new("NAME", row => row.Name),
            new("VOLUME", row => row.Source),
            new("PHASE", row => row.Phase.ToString(), row => StyleOf(row.Phase)),
            new("COPIES", row => row.Status.Nodes.Count.ToString(CultureInfo.InvariantCulture)),
            new("SIZE", row => row.Status.Size?.ToString() ?? ""),
            new("USED", row => Documents.Size(row.Status.UsedBytes)),
            new("AGE", row => row.Status.Time is { } time ? Age.Span(now - time) : ""),
        ]);
        if (rows.Any(row => row.Snapshot.Spec.BackupTarget is not null))
        {
            columns.Add(new("BACKUP", Backup));
        }

        Column[] wide =
        [
            .. columns,
            new("GROUP", row => row.Group),
            new("NODES", row => string.Join(',', row.Status.Nodes)),
            new("MESSAGE", row => row.Status.Message),
        ];
        TextTable.Write(rows, format == OutputFormat.Wide ? wide : TextTable.Fitting(rows, columns, Optional), none);
    }

    public static string Backup(SnapshotRow row) => row.Status.Backup switch
    {
        { Damage: { } damage } => damage.Reason,
        { Reference: null, Reason: { } reason } => reason,
        { Reference: null } upload => string.Create(CultureInfo.InvariantCulture, $"{upload.Percent:0} %"),
        var stored => row.Snapshot.Spec.BackupTarget ?? stored?.Target ?? "",
    };

    private static Style StyleOf(SnapshotPhase phase) => new(phase switch
    {
        SnapshotPhase.Ready => Color.Green,
        SnapshotPhase.Unavailable => Color.Red,
        _ => Color.Yellow,
    });
}
