using System.Globalization;
using Colo.Benchmarks.Load;
using Colo.Testing;

namespace Colo.Benchmarks.Experiments;

/// <summary>Measures two sides in turns, and prints a row with the ratio of the first to the second.</summary>
internal sealed class Alternation(int rounds, CancellationToken token)
{
    public static void PrintHeader(string first, string second) =>
        Console.WriteLine($"{"job",-22}{first,12}{second,12}  unit   ratio  range        goal");

    /// <param name="goal">The lowest ratio, or the highest one if it is above 1.</param>
    /// <param name="measure">Gets the index of the side, and the round.</param>
    public async Task CompareAsync(string name, string unit, double goal, Func<int, int, Task<double>> measure)
    {
        List<double>[] figures = [[], []];
        for (int run = 0; run < 2 * rounds; run++)
        {
            // Each round reverses the order. The previous run's writeback must not slow this one.
            int round = run / 2, side = (run + round) % 2;
            token.ThrowIfCancellationRequested();
            (await Tool.RunAsync("sync")).EnsureSuccess();
            figures[side].Add(await measure(side, round));
        }

        double[] ratios = [.. figures[0].Zip(figures[1], (first, second) => first / second)];
        double ratio = Median.Of(ratios);
        string verdict = (goal > 1 ? ratio <= goal : ratio >= goal) ? "met" : "missed";
        Console.WriteLine(string.Create(
            CultureInfo.InvariantCulture,
            $"{name,-22}{Median.Of(figures[0]),12:N1}{Median.Of(figures[1]),12:N1}  {unit,-5}{ratio,7:F2}  "
            + $"{ratios.Min():F2} - {ratios.Max():F2}  {goal:F2} {verdict}"));
    }
}
