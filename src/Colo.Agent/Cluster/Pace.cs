using Colo.Contracts;

namespace Colo.Agent.Cluster;

/// <summary>Lets callers pass in the order of their arrival, with a least interval between two of them. Thread-safe.</summary>
internal sealed class Pace(TimeSpan interval, TimeProvider time)
{
    private readonly SemaphoreSlim turn = new(1);
    private long? passedAt;

    public async Task WaitAsync(CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(turn, token);
        if (passedAt is { } last && interval - time.GetElapsedTime(last) is { Ticks: > 0 } left)
        {
            await Task.Delay(left, time, token);
        }

        passedAt = time.GetTimestamp();
    }
}
