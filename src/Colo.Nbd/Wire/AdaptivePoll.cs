using System.Diagnostics;

namespace Colo.Nbd.Wire;

/// <summary>
/// Decides whether a receiver polls its socket or sleeps. Waking a thread costs more than serving a small request. As in KVM's halt
/// polling, the receiver polls only if its previous wait was short, so an idle connection uses no CPU.
/// </summary>
/// <remarks>
/// A slow yield shows that other threads need the core. The receiver then sleeps instead, because the scheduler prefers a woken thread to
/// a polling one. Not thread-safe.
/// </remarks>
internal struct AdaptivePoll(TimeSpan longest)
{
    /// <summary>The other threads of one request may all run during a yield. That takes less than Linux's shortest time slice.</summary>
    private const long ContendedMicroseconds = 600;

    /// <summary>Number of waits without polling after contention. Each new attempt may cost a time slice.</summary>
    private const int BackoffWaits = 256;

    private static readonly long ContendedTicks = ContendedMicroseconds * Stopwatch.Frequency / 1_000_000;

    private readonly long longestTicks = (long)(longest.TotalSeconds * Stopwatch.Frequency);
    private long waitingSince;
    private int backoffWaits;
    private bool expectsSoon;

    /// <summary>Call after an empty receive. Returns true to poll again, or false to sleep.</summary>
    public bool TryYield()
    {
        long now = Stopwatch.GetTimestamp();
        if (waitingSince == 0)
        {
            waitingSince = now;
        }

        if (!expectsSoon || now - waitingSince >= longestTicks)
        {
            return false;
        }

        Thread.Yield();
        if (Stopwatch.GetTimestamp() - now < ContendedTicks)
        {
            return true;
        }

        expectsSoon = false;
        backoffWaits = BackoffWaits;
        return false;
    }

    public void Found()
    {
        if (waitingSince == 0)
        {
            return;
        }

        long waited = Stopwatch.GetTimestamp() - waitingSince;
        waitingSince = 0;
        if (backoffWaits > 0)
        {
            backoffWaits--;
        }
        else
        {
            expectsSoon = waited < longestTicks;
        }
    }
}
