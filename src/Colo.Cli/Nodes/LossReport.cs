using System.CommandLine;
using System.Globalization;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Nodes;

/// <summary>The output of <c>nodes --if-dead</c>.</summary>
internal static class LossReport
{
    public static readonly Option<bool> IfDead = new("--if-dead")
    {
        Description = "Show what would fail over or stop if the node died now, and whether the others have room for its copies",
    };

    private static readonly TextColumn<LossSummary>[] SummaryColumns =
    [
        new("IF DEAD", summary => summary.Node),
        new("CONTINUE", summary => Count(summary, item => item.Outcome == LossOutcome.Continues)),
        new("FAIL OVER", summary => Count(summary, item => item.Outcome is not (LossOutcome.Continues or LossOutcome.Stops))),
        new("STOP", summary => Count(summary, item => item.Outcome == LossOutcome.Stops)),
        new("LOSE POD", summary => Count(summary, item => item.LosesPod)),
        new("NO REBUILD", summary => Count(summary, item => item.NoRebuild is not null)),
    ];

    private static readonly TextColumn<LossItem>[] ItemColumns =
    [
        new("NAMESPACE", item => item.Namespace),
        new("NAME", item => item.Name),
        new("OUTCOME", item => item.Outcome.ToString()),
        new("RUNS ON", item => item.RunsOn ?? "-"),
        new("REBUILT ON", item => item.RebuiltOn ?? "-"),
        new("POD", item => item.LosesPod ? "dies" : "-"),
    ];

    /// <param name="nodes">All nodes.</param>
    /// <param name="only">Null: a summary of each node.</param>
    public static async Task WriteAsync(
        ClusterConnection cluster, IReadOnlyList<ColoNode> nodes, string? only, OutputFormat? format, CancellationToken token)
    {
        ClusterForecast forecast = await ClusterForecast.ReadAsync(cluster, nodes, token);
        IEnumerable<string> dead = only is null ? nodes.Select(node => node.Metadata.Name) : [only];
        LossSummary[] summaries = [.. dead.Select(forecast.Without)];
        if (Documents.TryWrite(format, new { Nodes = summaries }))
        {
            return;
        }

        if (only is null)
        {
            Terminal.Output.Write(TextTable.Of(summaries, SummaryColumns));
        }
        else
        {
            WriteItems(summaries[0]);
        }

        foreach (LossSummary summary in summaries.Where(summary => summary.Items.Any(item => item.Outcome == LossOutcome.RollsBack)))
        {
            string count = Count(summary, item => item.Outcome == LossOutcome.RollsBack);
            Console.WriteLine(Printable.Of($"Volumes that lose the writes since their checkpoint without {summary.Node}: {count}."));
        }

        foreach (LossSummary summary in summaries.Where(summary => summary.ControlPlaneStops is not null))
        {
            Console.WriteLine(Printable.Of($"The control plane stops without {summary.Node}, because {summary.ControlPlaneStops}."));
        }

        if (summaries.FirstOrDefault(summary => summary is { ControlPlaneStops: null, AlsoOffline.Count: > 0 }) is { } unsure)
        {
            string offline = string.Join(", ", unsure.AlsoOffline);
            Console.WriteLine(Printable.Of($"This assumes that the control plane survives. Already offline: {offline}."));
        }
    }

    private static void WriteItems(LossSummary summary)
    {
        if (summary.Items.Count == 0)
        {
            Console.WriteLine(Printable.Of($"No volume has a copy or pod on {summary.Node}."));
            return;
        }

        Terminal.Output.Write(TextTable.Of(summary.Items, ItemColumns));
        WriteReasons(summary, "Stops", item => item.Reason);
        WriteReasons(summary, "No rebuild", item => item.NoRebuild);
    }

    /// <summary>Prints each reason once, because it may apply to thousands of volumes.</summary>
    private static void WriteReasons(LossSummary summary, string title, Func<LossItem, string?> reasonOf)
    {
        foreach (IGrouping<string?, LossItem> same in summary.Items.Where(item => reasonOf(item) is not null).GroupBy(reasonOf))
        {
            string more = same.Count() > 1 ? string.Create(CultureInfo.InvariantCulture, $" and {same.Count() - 1} more") : "";
            Console.WriteLine(Printable.Of($"{title} ({same.First().Name}{more}): {same.Key}."));
        }
    }

    private static string Count(LossSummary summary, Func<LossItem, bool> counts) =>
        summary.Items.Count(counts).ToString(CultureInfo.InvariantCulture);
}
