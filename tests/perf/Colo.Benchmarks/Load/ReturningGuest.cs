using System.Diagnostics;
using Colo.Benchmarks.Stacks;
using Colo.Blocks;
using Colo.Nbd.Client;

namespace Colo.Benchmarks.Load;

/// <summary>Reconnects after a crash and writes random blocks. It writes so little that nearly all traffic is the repair's.</summary>
internal sealed class ReturningGuest : IAsyncDisposable
{
    private const int BlockBytes = 4096;

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(10);

    private readonly TaskCompletionSource<long> firstWrite = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource stopping = new();
    private readonly Task loop;
    private long? lastWrite;

    public ReturningGuest(NbdTarget target) => loop = RunAsync(target);

    /// <summary>The timestamp of the first acknowledgement.</summary>
    public Task<long> FirstWrite => firstWrite.Task;

    public int Writes { get; private set; }

    /// <summary>The longest wait for a later acknowledgement, including any reconnection.</summary>
    public double LongestMilliseconds { get; private set; }

    public async ValueTask DisposeAsync()
    {
        await stopping.CancelAsync();
        await loop;
        stopping.Dispose();
    }

    private async Task RunAsync(NbdTarget target)
    {
        while (!stopping.IsCancellationRequested)
        {
            try
            {
                await using NbdClientDevice device = await NbdClient.ConnectAsync(
                    new NbdClientOptions { Endpoint = NbdEndpoint.Unix(target.Socket, target.Export) }, stopping.Token);
                await WriteAsync(device);
            }
            catch (Exception e) when (e is NbdClientException or OperationCanceledException)
            {
                // No agent serves the volume yet.
            }

            await Task.Delay(5 * Pause, CancellationToken.None);
        }
    }

    private async Task WriteAsync(NbdClientDevice device)
    {
        byte[] block = new byte[BlockBytes];
        Random.Shared.NextBytes(block);
        while (await device.WriteAsync(NextOffset(), block).AsTask().WaitAsync(stopping.Token) == BlockStatus.Ok)
        {
            long now = Stopwatch.GetTimestamp();
            firstWrite.TrySetResult(now);
            TimeSpan waited = Stopwatch.GetElapsedTime(lastWrite ?? now, now) - Pause;
            (LongestMilliseconds, lastWrite) = (Math.Max(LongestMilliseconds, waited.TotalMilliseconds), now);
            Writes++;
            await Task.Delay(Pause, stopping.Token);
        }

        long NextOffset() => Random.Shared.NextInt64(device.LengthBytes / BlockBytes) * BlockBytes;
    }
}
