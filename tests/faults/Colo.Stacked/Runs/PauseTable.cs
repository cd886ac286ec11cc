using Colo.Stacked.Cluster;

namespace Colo.Stacked.Runs;

/// <summary>Repeats each case, and prints the pauses as a Markdown table.</summary>
internal sealed class PauseTable(StackedCluster cluster, TimeSpan hold)
{
    public async Task RunAsync(IReadOnlyList<PauseCase> cases, int runs)
    {
        List<string> rows = [];
        foreach (PauseCase roles in cases)
        {
            List<PauseResult> results = [];
            for (int run = 1; run <= runs; run++)
            {
                results.Add(await new PauseRun(cluster, roles, hold).RunAsync($"case-{roles.Name}-run-{run}"));
            }

            rows.Add(
                $"| {roles.Name} | {roles.Description} | {Seconds([results.Max(r => r.Pause)])} | {Seconds(results.Select(r => r.Pause))} "
                + $"| {Seconds(results.Select(r => r.Election).OfType<TimeSpan>())} | {results.Sum(r => r.Restarts)} |");
        }

        cluster.Log.Print("\n| case | the dead node held | worst pause, s | all pauses, s | etcd's elections, s | restarts |");
        cluster.Log.Print("|---|---|---|---|---|---|");
        rows.ForEach(cluster.Log.Print);
    }

    private static string Seconds(IEnumerable<TimeSpan> times) => string.Join(", ", times.Select(time => $"{time.TotalSeconds:F2}"));
}
