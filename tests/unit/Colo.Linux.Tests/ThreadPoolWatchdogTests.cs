namespace Colo.Linux.Tests;

/// <summary>Runs alone, because it blocks the thread pool.</summary>
[CollectionDefinition(nameof(ThreadPoolWatchdogTests), DisableParallelization = true)]
[Collection(nameof(ThreadPoolWatchdogTests))]
public sealed class ThreadPoolWatchdogTests
{
    [Fact]
    public async Task Work_runs_although_hundreds_of_calls_block_the_pool()
    {
        // Without the watchdog, the runtime needs minutes for this many threads.
        const int BlockedCalls = 300;
        using ThreadPoolWatchdog watchdog = new();
        using ManualResetEventSlim disk = new(), heartbeat = new();
        Task[] calls = [];

        bool hasRun = await FileThread.RunAsync(() =>
        {
            calls = [.. Enumerable.Range(0, BlockedCalls).Select(_ => Task.Run(disk.Wait)), Task.Run(heartbeat.Set)];
            bool isSet = heartbeat.Wait(TimeSpan.FromMinutes(1));
            disk.Set();
            return isSet;
        });

        await Task.WhenAll(calls);
        hasRun.ShouldBeTrue();
    }
}
