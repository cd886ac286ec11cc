namespace Colo.Replication;

/// <summary>
/// A guest that was killed leaves requests behind that wait for the arbiter, perhaps for hours. They end with its connection. Otherwise
/// they would overwrite what the next guest has written.
/// </summary>
internal abstract class GuestConnection(PrimaryState serve)
{
    private readonly TaskCompletionSource ended = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>The agent uses this connection, so no guest sees its errors.</summary>
    public bool IsOwn { get; init; }

    public bool HasEnded => ended.Task.IsCompleted;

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
