using System.Diagnostics;
using Colo.Blocks;
using Colo.Nbd.Server;

namespace Colo.Agent.Volumes;

/// <summary>
/// A guest's connection to the primary in this process. Unlike <see cref="LocalLink"/>, it copies nothing. So a request that a disk is
/// executing stays pending after the link has ended.
/// </summary>
/// <param name="cut">Cuts the links of other groups. False if this link was cut first.</param>
internal sealed class DirectLink(IClientDevice client, PrimaryCache cache, NbdExportMetrics metrics, Func<GuestFence, Task<bool>> cut)
    : PrimaryLink(cache, client.LengthBytes)
{
    private readonly IClientDevice client = client;
    private readonly NbdSessionCounters counters = metrics.Attach();
    private readonly TaskCompletionSource drained = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>The requests in the primary, plus one until the link ends.</summary>
    private int users = 1;

    /// <summary>Completes when the link has ended and the primary has completed its last request.</summary>
    public Task Drained => drained.Task;

    public override DeviceCapabilities Capabilities => client.Capabilities;

    /// <summary>The caller must pass each result to <see cref="Finish"/>.</summary>
    public override ValueTask<BlockStatus> SendAsync(in FrontRequest request)
    {
        Interlocked.Increment(ref users);
        return HasEnded ? new(BlockStatus.Shutdown) : request.SendTo(client);
    }

    public override bool Finish(in FrontRequest request, BlockStatus status, long startTimestamp)
    {
        if (status != BlockStatus.Shutdown)
        {
            counters.Count(request.Operation, request.Range.Length, status, Stopwatch.GetTimestamp() - startTimestamp);
        }

        Leave();
        return status != BlockStatus.Shutdown;
    }

    public override async Task<bool> FenceAsync(GuestFence fence)
    {
        Task<bool> fenced = cut(fence);
        await Task.WhenAny(fenced, Ended);
        return !HasEnded && await fenced;
    }

    protected override void Abort()
    {
        client.End();
        Leave();
    }

    private void Leave()
    {
        if (Interlocked.Decrement(ref users) == 0 && drained.TrySetResult())
        {
            metrics.Detach(counters);
        }
    }
}
