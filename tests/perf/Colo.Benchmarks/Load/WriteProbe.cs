using System.Diagnostics;
using Colo.Benchmarks.Stacks;
using Colo.Blocks;
using Colo.Nbd.Client;

namespace Colo.Benchmarks.Load;

/// <summary>Sends one 4 KiB write after the other and records their latencies, to show how long a checkpoint delays a write.</summary>
internal sealed class WriteProbe : IAsyncDisposable
{
    private const int BlockBytes = 4096;
    private const int Blocks = 16;

    private readonly NbdClientDevice device;
    private readonly List<(long Start, long End)> writes = [];
    private readonly SemaphoreSlim running = new(1);
    private readonly CancellationTokenSource stopping = new();
    private readonly Task loop;

    private WriteProbe(NbdClientDevice device, bool flushes)
    {
        this.device = device;
        loop = Task.Run(() => WriteAsync(flushes));
    }

    public double TypicalMilliseconds => Median.Of(Snapshot().Select(Milliseconds));

    public static async Task<WriteProbe> StartAsync(NbdTarget target, bool flushes = false) =>
        new(await NbdClient.ConnectAsync(new NbdClientOptions { Endpoint = NbdEndpoint.Unix(target.Socket, target.Export) }), flushes);

    /// <summary>Returns the milliseconds of each write that ended during the step.</summary>
    public async Task<double[]> DuringAsync(Func<Task> step)
    {
        int earlier = Snapshot().Length;
        await step();
        return [.. Snapshot().Skip(earlier).Select(Milliseconds)];
    }

    /// <summary>Waits until the stack has warmed up.</summary>
    public async Task SettleAsync()
    {
        while (Snapshot().Length < 200 && !loop.IsCompleted)
        {
            await Task.Delay(10);
        }
    }

    /// <summary>Returns the duration of <paramref name="step"/> and of the longest write that overlapped it.</summary>
    /// <param name="step">The checkpoint.</param>
    /// <param name="stopGuest">Pauses the guest during the step. The pause counts towards its next write.</param>
    public async Task<(double StepMilliseconds, double LongestMilliseconds)> AroundAsync(Func<Task> step, bool stopGuest)
    {
        if (stopGuest)
        {
            await running.WaitAsync();
        }

        long start = Stopwatch.GetTimestamp();
        await step();
        long end = Stopwatch.GetTimestamp();
        if (stopGuest)
        {
            running.Release();
        }

        // The delayed write may complete just after the step.
        int seen = Snapshot().Length;
        while (Snapshot().Length < seen + 2 && !loop.IsCompleted)
        {
            await Task.Delay(1);
        }

        double longest = Snapshot().Where(write => write.Start <= end && write.End >= start).Select(Milliseconds).DefaultIfEmpty(0).Max();
        return (Stopwatch.GetElapsedTime(start, end).TotalMilliseconds, longest);
    }

    public async ValueTask DisposeAsync()
    {
        await stopping.CancelAsync();
        await loop;
        await device.DisposeAsync();
        stopping.Dispose();
        running.Dispose();
    }

    private static double Milliseconds((long Start, long End) write) => Stopwatch.GetElapsedTime(write.Start, write.End).TotalMilliseconds;

    private (long Start, long End)[] Snapshot()
    {
        lock (writes)
        {
            return writes.ToArray();
        }
    }

    private async Task WriteAsync(bool flushes)
    {
        byte[] block = new byte[BlockBytes];
        for (int i = 0; !stopping.IsCancellationRequested; i++)
        {
            long start = Stopwatch.GetTimestamp();
            await running.WaitAsync();
            BlockStatus status = await device.WriteAsync(i % Blocks * (long)BlockBytes, block);
            status = flushes && status == BlockStatus.Ok ? await device.FlushAsync() : status;
            running.Release();
            long end = Stopwatch.GetTimestamp();
            if (status != BlockStatus.Ok)
            {
                throw new InvalidOperationException($"a probing write failed: {status}");
            }

            lock (writes)
            {
                writes.Add((start, end));
            }
        }
    }
}
