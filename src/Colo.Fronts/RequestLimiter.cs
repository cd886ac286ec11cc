using Colo.Contracts;
using Colo.Nbd.Server;

namespace Colo.Fronts;

/// <summary>
/// Keeps the requests of a volume's users on one node within its limits, in the order of their arrival. They wait here before the front
/// sees them. So they hold nothing in the primary, and no timeout takes them for stalled.
/// </summary>
internal sealed class RequestLimiter(TimeProvider time)
{
    /// <summary>A user that was idle may use the share of this time at once. It also evens out late timers.</summary>
    private const double BurstSeconds = 0.1;

    /// <summary>A waiting request notices a change of the limits within the longest pause.</summary>
    private const double ShortestPauseSeconds = 0.001, LongestPauseSeconds = 0.1;

    private readonly Lock guard = new();
    private readonly SemaphoreSlim turn = new(1);
    private long repaidAt = time.GetTimestamp();
    private int waiting;

    /// <summary>A request may start while neither is positive. So one that exceeds the burst starts too, and delays the next.</summary>
    private double owedOperations, owedBytes;

    public static bool Counts(in FrontRequest request) => request.IsChange || request.Operation == NbdOperation.Read;

    /// <summary>After false, call <see cref="WaitAsync"/>.</summary>
    public bool TryAdmit(IoLimits limits, in FrontRequest request) => Volatile.Read(ref waiting) == 0 && Take(limits, request) <= 0;

    /// <exception cref="OperationCanceledException">The request was not admitted.</exception>
    public async Task WaitAsync(Func<IoLimits?> limits, FrontRequest request, CancellationToken token)
    {
        Interlocked.Increment(ref waiting);
        bool hasTurn = false;
        try
        {
            await turn.WaitAsync(token);
            hasTurn = true;
            while (limits() is { } now && Take(now, request) is > 0 and var seconds)
            {
                await Task.Delay(TimeSpan.FromSeconds(Math.Clamp(seconds, ShortestPauseSeconds, LongestPauseSeconds)), time, token);
            }
        }
        finally
        {
            _ = hasTurn ? turn.Release() : 0;
            Interlocked.Decrement(ref waiting);
        }
    }

    /// <returns>The seconds until the debt is paid. If that is not positive, the request was counted.</returns>
    private double Take(IoLimits limits, in FrontRequest request)
    {
        lock (guard)
        {
            long now = time.GetTimestamp();
            double elapsed = time.GetElapsedTime(repaidAt, now).TotalSeconds;
            repaidAt = now;
            double seconds = Math.Max(
                Repay(ref owedOperations, limits.OperationsPerSecond, elapsed),
                Repay(ref owedBytes, limits.BytesPerSecond?.Bytes, elapsed));
            if (seconds <= 0)
            {
                owedOperations++;
                owedBytes += request.Source.Length + request.Destination.Length;
            }

            return seconds;
        }
    }

    private static double Repay(ref double owed, long? perSecond, double elapsedSeconds)
    {
        owed = perSecond is { } rate ? Math.Max(owed - (rate * elapsedSeconds), -rate * BurstSeconds) : 0;
        return owed / (perSecond ?? 1);
    }
}
