using Grpc.Core;

namespace Colo.Operator.Csi;

/// <summary>The time for which one call of a sidecar polls.</summary>
internal sealed class CallWait(TimeProvider time, TimeSpan pollInterval)
{
    /// <summary>Below the timeout that the chart gives the sidecar, so that the user learns what the call waits for.</summary>
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(45);

    private readonly long start = time.GetTimestamp();

    /// <param name="obstacle">The message of the error if the time is over.</param>
    public Task PauseAsync(string obstacle, CancellationToken token) => time.GetElapsedTime(start) > Limit
        ? throw CsiError.Of(StatusCode.DeadlineExceeded, obstacle)
        : Task.Delay(pollInterval, time, token);
}
