namespace Colo.Control;

/// <summary>
/// Tells whether an NBD guest holds the deletion of a volume. A failover or a restart of the agent interrupts its connection. So it may
/// stay away for as long as it has held the deletion, within a limit.
/// </summary>
internal sealed class GuestHold(TimeProvider time)
{
    private static readonly TimeSpan LongestAbsence = TimeSpan.FromMinutes(1);

    private (long First, long Last)? seen;

    public bool Update(bool isConnected)
    {
        long now = time.GetTimestamp();
        if (isConnected)
        {
            seen = (seen?.First ?? now, now);
        }

        return isConnected || (seen is var (first, last)
            && time.GetElapsedTime(last, now) is var absence && absence < time.GetElapsedTime(first, last) && absence < LongestAbsence);
    }
}
