namespace Colo.Contracts;

/// <summary>The rule for each remaining time that we show. There is no estimate until the measurement supports one.</summary>
public static class Estimate
{
    /// <summary>An estimate is at most this multiple of the time for which the copy has been observed.</summary>
    private const int Reach = 30, ReachOverHoles = 3;

    /// <summary>At first, buffers fill and connections open.</summary>
    private static readonly TimeSpan WarmUp = TimeSpan.FromSeconds(3);

    private static readonly TimeSpan Longest = TimeSpan.FromDays(365);

    /// <param name="mayBeHoles">An unknown part of the remaining bytes takes no time.</param>
    public static TimeSpan? Remaining(double leftBytes, double bytesPerSecond, double observedSeconds, bool mayBeHoles = false)
    {
        double seconds = leftBytes / bytesPerSecond;
        double most = Math.Min(observedSeconds * (mayBeHoles ? ReachOverHoles : Reach), Longest.TotalSeconds);
        return observedSeconds >= WarmUp.TotalSeconds && leftBytes > 0 && bytesPerSecond > 0 && seconds <= most
            ? TimeSpan.FromSeconds(Math.Ceiling(seconds))
            : null;
    }
}
