using System.Diagnostics;
using Colo.Benchmarks.Load;

namespace Colo.Benchmarks.Growth;

internal sealed class JobTimes
{
    public List<(string Job, double Seconds)> All { get; } = [];

    /// <summary>For a job that changes nothing. Takes the median of three.</summary>
    public Task ReadAsync(string job, Func<Task> work) => TimeAsync(job, work, rounds: 3);

    public async Task TimeAsync(string job, Func<Task> work, int rounds = 1)
    {
        List<double> seconds = [];
        while (seconds.Count < rounds)
        {
            long start = Stopwatch.GetTimestamp();
            await work();
            seconds.Add(Stopwatch.GetElapsedTime(start).TotalSeconds);
        }

        All.Add((job, Median.Of(seconds)));
    }
}
