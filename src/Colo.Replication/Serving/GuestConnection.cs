using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The primary's disk as one connection of a guest uses it. A guest that was killed leaves requests behind that wait for the arbiter,
/// perhaps for hours. They end with the connection. Otherwise they would overwrite what the next guest has written.
/// </summary>
internal sealed class GuestConnection(PrimaryReplica replica, PrimaryState serve) : IClientDevice
{
    private readonly TaskCompletionSource ended = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>The agent uses this connection, so no guest sees its errors.</summary>
    public bool IsOwn { get; init; }

    public bool HasEnded => ended.Task.IsCompleted;

    public bool WritesOnAnotherThread => replica.IsSecondaryFirst;

    public long LengthBytes => replica.LengthBytes;

    public DeviceCapabilities Capabilities => replica.Capabilities;

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
        replica.ReadAsync(this, offsetBytes, destination);

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        replica.WriteAsync(this, offsetBytes, source, flags);

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        replica.WriteZeroesAsync(this, range, flags);

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        replica.DiscardAsync(this, range, flags);

    public ValueTask<BlockStatus> FlushAsync() => replica.FlushAsync(this);

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
        replica.GetExtentsAsync(this, range, extents, maxExtents);

    public void End()
    {
        // Keep this order. A request that is about to be held then either sees HasEnded or is found by EndHeld.
        ended.TrySetResult();
        serve.EndHeld(this);
    }

    /// <summary>Waits for <paramref name="happens"/> or the end of the connection. False if the connection has ended.</summary>
    public async ValueTask<bool> WaitAsync(Task happens)
    {
        serve.Demand();
        await Task.WhenAny(happens, ended.Task);
        return !HasEnded;
    }

    /// <summary>False if the connection ends first. The slots may belong to requests of another guest that wait for the arbiter.</summary>
    public ValueTask<bool> TryTakeAsync(SemaphoreSlim slots) => slots.Wait(0) ? new(true) : WaitForSlotAsync(slots);

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private async ValueTask<bool> WaitForSlotAsync(SemaphoreSlim slots)
    {
        using CancellationTokenSource abandoned = new();
        Task taken = slots.WaitAsync(abandoned.Token);
        if (!await WaitAsync(taken))
        {
            await abandoned.CancelAsync();
            await taken.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        return taken.IsCompletedSuccessfully;
    }
}
