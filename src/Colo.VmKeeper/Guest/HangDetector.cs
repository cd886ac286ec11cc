namespace Colo.VmKeeper;

/// <summary>
/// Decides whether a guest hangs. Its agent must have answered in this boot, and the guest must then have shown no sign of life for the
/// whole timeout. Time in which QEMU has waited for a processor does not count. Each poll of the agent calls one of the methods.
/// </summary>
internal sealed class HangDetector(TimeProvider time)
{
    /// <summary>The timeout while a command of ours may occupy the agent. A freeze waits for the guest's hooks without a limit.</summary>
    public static readonly TimeSpan BlockedTimeout = TimeSpan.FromHours(1);

    /// <summary>A poll takes less. A longer gap shows that this process was paused, and perhaps the guest with it.</summary>
    private static readonly TimeSpan LongestPoll = TimeSpan.FromSeconds(30);

    private long? answeredInBoot;
    private (GuestCounters Activity, long At)? lastSilence;
    private TimeSpan quiet;
    private volatile bool isHung;

    public bool IsHung => isHung;

    /// <param name="boot">Changes when the guest reboots.</param>
    public void NoteAnswer(long boot)
    {
        answeredInBoot = boot;
        Excuse();
    }

    /// <summary>The silence proves nothing now, for example because a disk stalls.</summary>
    public void Excuse() => (lastSilence, quiet, isHung) = (null, TimeSpan.Zero, false);

    /// <param name="starved">The time since the last call for which QEMU has waited for a processor.</param>
    /// <param name="isBlocked">See <see cref="GuestAgent.IsBlocked"/>.</param>
    public void NoteSilence(long boot, GuestCounters activity, TimeSpan starved, bool isBlocked, TimeSpan timeout)
    {
        TimeSpan gap = lastSilence is { } last ? time.GetElapsedTime(last.At) : TimeSpan.Zero;
        TimeSpan sum = quiet + (gap < LongestPoll ? gap : LongestPoll) - starved;
        quiet = boot == answeredInBoot && activity == lastSilence?.Activity && sum > TimeSpan.Zero ? sum : TimeSpan.Zero;
        lastSilence = (activity, time.GetTimestamp());
        isHung = quiet > timeout && (!isBlocked || quiet > BlockedTimeout);
    }
}
