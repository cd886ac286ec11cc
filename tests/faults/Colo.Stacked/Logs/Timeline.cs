using System.Globalization;
using System.Text.RegularExpressions;

namespace Colo.Stacked.Logs;

/// <summary>Merges the logs around the death of a node. Times are seconds after it.</summary>
internal static partial class Timeline
{
    private static readonly TimeSpan Before = TimeSpan.FromSeconds(1.5);

    public static IEnumerable<string> Merge(LogExcerpt logs, DateTime death) => Matches(logs, "", Stamped())
        .Concat(Matches(logs, "etcd-", Election()))
        .Concat(logs.AuditEvents().Select(e => new Entry(e.Answered, $"audit-{e.Server}", e.ToString())))
        .Concat(logs.NewConnections().Select(c => new Entry(
            c.Connection.Time!.Value,
            c.Log,
            $"the {(c.Connection.IsOperators ? "operator" : "agent")} connects from port {c.Connection.Port} to {c.Connection.Target}")))
        .Where(entry => entry.Time > death - Before)
        .OrderBy(entry => entry.Time)
        .Select(entry => $"{(entry.Time - death).TotalSeconds,6:F2} {entry.Log,-13} {entry.Text}");

    /// <summary>The time from the death until etcd had a new leader, or null if it needed none.</summary>
    public static TimeSpan? EtcdElection(LogExcerpt logs, DateTime death) => Matches(logs, "etcd-", Election())
        .Where(entry => entry.Time > death && entry.Text.Contains("became leader", StringComparison.Ordinal))
        .Min(entry => (TimeSpan?)(entry.Time - death));

    private static IEnumerable<Entry> Matches(LogExcerpt logs, string prefix, Regex pattern) =>
        from entry in logs.Lines(prefix)
        let match = pattern.Match(entry.Line)
        where match.Success
        select new Entry(
            DateTime.Parse(match.Groups["time"].Value, CultureInfo.InvariantCulture, DateTimeStyles.AdjustToUniversal),
            entry.Log,
            match.Groups["text"].Value);

    [GeneratedRegex(@"^(?<time>\d{4}-\S+Z) (?<text>.*)", RegexOptions.None, 1000)]
    private static partial Regex Stamped();

    [GeneratedRegex(
        "\"ts\":\"(?<time>[^\"]+)\".*\"msg\":\"(?<text>[^\"]*(became (leader|candidate|pre-candidate)|(lost|elected) leader)[^\"]*)\"",
        RegexOptions.ExplicitCapture,
        1000)]
    private static partial Regex Election();

    private sealed record Entry(DateTime Time, string Log, string Text);
}
