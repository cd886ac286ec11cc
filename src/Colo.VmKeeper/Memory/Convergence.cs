namespace Colo.VmKeeper;

/// <summary>Notices a copy of the memory that no longer catches up, although QEMU throttles the guest as much as it can.</summary>
internal sealed class Convergence
{
    private const int MaxThrottlePercent = 99;

    /// <summary>Leaves time for a burst of the guest or of the link to end.</summary>
    private const int PatienceMilliseconds = 20_000;

    /// <summary>The rest must shrink by at least a tenth of what was sent meanwhile.</summary>
    private const int MaxSentPerGained = 10;

    private long passes;
    private (long Milliseconds, long Remaining, long Sent)? mark;

    /// <param name="migration">The answer to query-migrate.</param>
    public bool IsHopeless(QmpValue migration)
    {
        QmpValue ram = migration["ram"];
        long before = passes;
        passes = ram["dirty-sync-count"].OptionalNumber ?? 0;
        if (migration["status"].OptionalText != "active" || (migration["cpu-throttle-percentage"].OptionalNumber ?? 0) < MaxThrottlePercent)
        {
            mark = null;
            return false;
        }

        // The rest includes the guest's changes only at the beginning of a pass.
        if (passes == before)
        {
            return false;
        }

        (long Milliseconds, long Remaining, long Sent) now =
            (migration["total-time"].OptionalNumber ?? 0, ram["remaining"].OptionalNumber ?? 0, ram["transferred"].OptionalNumber ?? 0);
        if (mark is not { } then)
        {
            mark = now;
            return false;
        }

        if (now.Milliseconds - then.Milliseconds < PatienceMilliseconds)
        {
            return false;
        }

        mark = now;
        return then.Remaining - now.Remaining < (now.Sent - then.Sent) / MaxSentPerGained;
    }
}
