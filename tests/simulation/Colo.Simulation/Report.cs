using Colo.Simulation.Faults;
using Colo.Simulation.Mutants;

namespace Colo.Simulation;

internal static class Report
{
    private const int LastLines = 60;

    /// <summary>Prints a failed seed with the smallest set of faults that still makes it fail.</summary>
    public static async Task FailureAsync(RunResult failed, SimulationOptions options)
    {
        Console.WriteLine($"seed {failed.Seed} FAILED: {failed.Failure}");
        if (options.ShowsTrace || options.Mutant is not null)
        {
            return;
        }

        (RunResult smallest, List<int> without) = options.Minimises ? await MinimiseAsync(failed, options) : (failed, [.. options.Without]);
        Console.WriteLine($"  with {smallest.Faults.Count} of {failed.Faults.Count} faults: {FirstLine(smallest.Failure!)}");
        foreach (Fault fault in smallest.Faults)
        {
            Console.WriteLine($"    {fault}");
        }

        foreach (string line in smallest.LastLines.TakeLast(LastLines))
        {
            Console.WriteLine($"  {line}");
        }

        string skipped = without.Count > 0 ? " --without " + string.Join(',', without) : "";
        string checksums = options.AddsChecksums ? " --checksums" : "";
        Console.WriteLine($"  to repeat: Colo.Simulation --seed {failed.Seed}{skipped}{checksums} --trace");
    }

    public static void Coverage(Checks.Coverage coverage, SimulationOptions options)
    {
        if (options.ShowsCoverage)
        {
            foreach ((string what, long count) in coverage.Counts.OrderBy(c => c.Key, StringComparer.Ordinal))
            {
                Console.WriteLine($"{count,10} {what}");
            }
        }
    }

    /// <summary>Removes faults while the run still fails, first in halves and finally one by one.</summary>
    private static async Task<(RunResult Smallest, List<int> Without)> MinimiseAsync(RunResult failed, SimulationOptions options)
    {
        RunResult smallest = failed;
        List<int> without = [.. options.Without];
        for (int size = Math.Max(1, failed.Faults.Count / 2); size >= 1; size /= 2)
        {
            foreach (int[] piece in smallest.Faults.Select(f => f.Number).Chunk(size).ToArray())
            {
                List<int> tried = [.. without, .. piece];
                RunResult result = await Run.OfAsync(failed.Seed, Mutant.Named(options.Mutant), tried, live: null, options.AddsChecksums);
                if (result.Failure is not null)
                {
                    (smallest, without) = (result, tried);
                }
            }
        }

        return (smallest, without);
    }

    private static string FirstLine(string text) => text.Split('\n')[0];
}
