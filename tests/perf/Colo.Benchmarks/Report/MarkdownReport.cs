using System.Globalization;
using Colo.Benchmarks.Goals;
using Colo.Benchmarks.Load;

namespace Colo.Benchmarks.Report;

/// <summary>bench.md: the tables for docs/performance.md. Their columns are aligned, so a terminal can show them too.</summary>
internal static class MarkdownReport
{
    public static string Whole(BenchReport report) =>
        Say($"{report.Machine.Processor}, {report.Machine.Cores} cores, {report.Machine.Kernel}, plan {report.Plan}\n\n")
        + Summary(report)
        + string.Concat(report.Steady.GroupBy(result => $"{result.Group} on {result.Medium}", StringComparer.Ordinal).Select(Rates));

    public static string Summary(BenchReport report) =>
        Table(
            ["job", "ours", "peer", "ratio", "its range", "goal", "result", "floor's ratio"],
            Goal.All.Select(goal => GoalRow(goal, report.Steady)).OfType<string[]>())
        + Table(
            [
                "after a crash", "served after", "agent started after", "Protected after", "sent to the secondary", "writes meanwhile",
                "longest write",
            ],
            report.Crashes.Select(CrashRow));

    private static string[]? GoalRow(Goal goal, IReadOnlyList<SteadyResult> results)
    {
        if (Find(goal.Stack) is not { } ours || Find(goal.Peer) is not { } peer)
        {
            return null;
        }

        double[] ratios = goal.RatiosOf(ours, peer);
        double ratio = Median.Of(ratios);
        return
        [
            goal.Title, Show(ours), $"{peer.Stack}: {Show(peer)}", Say($"{ratio:F2}"), Say($"{ratios.Min():F2} to {ratios.Max():F2}"),
            Say($"{(goal.IsLatency ? "at most " : "")}{goal.Target:F2}"), goal.IsMet(ratio) ? "met" : "missed",
            goal is { Stack: GoalJob.Ours, Peer: not GoalJob.Floor } && Find(GoalJob.Floor) is { } floor
                ? Say($"{Median.Of(goal.RatiosOf(floor, peer)):F2}")
                : "",
        ];

        SteadyResult? Find(string stack) => results.FirstOrDefault(r => r.Group == goal.Group && r.Job == goal.Job && r.Stack == stack);

        string Show(SteadyResult result) => goal.IsLatency ? Say($"{goal.Figure(result):N1} ms") : Rate(result);
    }

    private static string[] CrashRow(CrashResult crash) =>
    [
        crash.Recovery, Say($"{crash.ServedSeconds:F1} s"), Say($"{crash.AgentStartedSeconds:F1} s"),
        Say($"{crash.ProtectedSeconds:F1} s"),
        Say($"{crash.SentBytes / (double)(1 << 20):N1} MiB"), Say($"{crash.Writes:N0}"), Say($"{crash.LongestWriteMilliseconds:N0} ms"),
    ];

    private static string Rates(IGrouping<string, SteadyResult> group)
    {
        string[] stacks = [.. group.Select(result => result.Stack).Distinct(StringComparer.Ordinal)];
        return Table(
            [group.Key, .. stacks],
            group.GroupBy(result => result.Job).Select(job =>
                (string[])[job.Key.Name, .. stacks.Select(stack => job.Where(r => r.Stack == stack).Select(Rate).FirstOrDefault(""))]));
    }

    private static string Table(string[] header, IEnumerable<string[]> body)
    {
        string[][] rows = [header, .. body];
        int[] widths = [.. header.Select((_, column) => rows.Max(row => row[column].Length))];
        return rows.Length == 1
            ? ""
            : Line(header) + Line([.. widths.Select(width => new string('-', width))]) + string.Concat(rows.Skip(1).Select(Line)) + "\n";

        string Line(string[] cells) => $"| {string.Join(" | ", cells.Select((cell, column) => cell.PadRight(widths[column])))} |\n";
    }

    private static string Rate(SteadyResult result) => Say($"{result.Rate:N0} {result.Unit}");

    private static string Say(FormattableString text) => text.ToString(CultureInfo.InvariantCulture);
}
