using System.Globalization;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Spectre.Console;
using Spectre.Console.Rendering;
using Column = Colo.Cli.Output.TextColumn<Colo.Cli.Installation.ListedVolume>;

namespace Colo.Cli.Volumes;

internal static class VolumeTable
{
    private const int MaxWidth = 80;
    private const int MinPodWidth = 12;
    private const string Ellipsis = "...";

    /// <summary>These columns are left out in this order until the table fits.</summary>
    private static readonly string[] Optional = ["CHECKPOINT", "AGE", "SYNC", "SIZE", "SECONDARY", "PRIMARY"];

    private static readonly Column[] WideColumns =
    [
        new("TERM", v => v.Volume is null ? "" : v.Status.Term.ToString(CultureInfo.InvariantCulture)),
        new("MODE", v => v.Volume?.Spec.Mode.ToString() ?? ""),
        new("POOL", v => v.Volume?.Spec.StoragePool ?? ""),
        new("UID", v => v.DataUid),
        new("MESSAGE", v => v.Problem ?? v.Status.Message),
    ];

    public static IRenderable Of(IReadOnlyList<ListedVolume> volumes, Claims claims, bool namespaces, bool wide, DateTimeOffset now)
    {
        ListedVolume[] rows =
            [.. volumes.OrderBy(claims.NamespaceOf, StringComparer.Ordinal).ThenBy(claims.NameOf, StringComparer.Ordinal)];
        List<Column> columns = namespaces ? [new("NAMESPACE", claims.NamespaceOf)] : [];
        columns.AddRange([new("NAME", claims.NameOf), .. StateColumns(now)]);
        Column pods = new("POD", v => Pods(claims.Of(v)));
        if (rows.Any(v => claims.Of(v) is not null))
        {
            columns.AddRange(wide ? [pods, new("VOLUME", v => $"{v.Namespace}/{v.Name}")] : [pods]);
        }

        if (wide)
        {
            return TextTable.Of(rows, [.. columns, .. WideColumns]);
        }

        // Commands need the other names in full.
        IReadOnlyList<Column> kept = TextTable.Fitting(rows, columns, Optional);
        int podWidth = Math.Max(MinPodWidth, TextTable.Width(rows, [pods]) - (TextTable.Width(rows, kept) - MaxWidth));
        return TextTable.Of(rows, [.. kept.Select(c => c == pods ? c with { Text = v => Tail(pods.Text(v), podWidth) } : c)]);
    }

    private static Column[] StateColumns(DateTimeOffset now) =>
    [
        new("PHASE", v => Phase(v)?.ToString() ?? "Unreadable", v => StatusView.PhaseStyle(Phase(v) ?? VolumePhase.Faulted, v.Status)),
        new("PRIMARY", v => Primary(v.Status)),
        new("SECONDARY", v => string.Join(',', v.Status.Secondaries().Select(copy => copy.Node))),
        new("SYNC", v => v.Volume is null ? "" : Sync(v.Status),
            v => new(v.Status.Phase == VolumePhase.Protected && v.Status.HasWantedCopies() ? Color.Green : Color.Yellow)),
        new("CHECKPOINT", v => v.Status.Checkpoint?.LastTime is { } last ? Age.Span(now - last) : "-"),
        new("SIZE", v => (v.Status.Size ?? v.Volume?.Spec.Size)?.ToString() ?? ""),
        new("AGE", v => v.Created is { } created ? Age.Span(now - created) : ""),
    ];

    private static VolumePhase? Phase(ListedVolume volume) =>
        volume.Volume is not { } read ? null : read.Metadata.DeletionTimestamp is null ? volume.Status.Phase : VolumePhase.Deleting;

    private static string Primary(ReplicatedVolumeStatus status) =>
        status.TargetPrimary.Length == 0 || status.TargetPrimary == status.CurrentPrimary
            ? status.CurrentPrimary
            : $"{status.CurrentPrimary}->{status.TargetPrimary}";

    /// <summary>Names a state once if all secondaries have it, and otherwise in their order.</summary>
    private static string Sync(ReplicatedVolumeStatus status)
    {
        SecondaryState[] states = [status.SecondaryState, .. (status.OtherSecondaries ?? []).Select(copy => copy.State)];
        string text = string.Join(',', states.All(state => state == states[0]) ? states[..1] : states);
        return status.Resync is { } resync ? string.Create(CultureInfo.InvariantCulture, $"{text} {resync.Percent:0} %") : text;
    }

    private static string Pods(VolumeClaim? claim) => claim switch
    {
        { Pods: null } => "?",
        { Pods: [var only] } => only,
        { Pods: [var first, ..] all } => string.Create(CultureInfo.InvariantCulture, $"{first}+{all.Count - 1}"),
        _ => "-",
    };

    /// <summary>The pods of one workload differ at the end of their names.</summary>
    private static string Tail(string text, int width) => text.Length <= width ? text : Ellipsis + text[^(width - Ellipsis.Length)..];
}
