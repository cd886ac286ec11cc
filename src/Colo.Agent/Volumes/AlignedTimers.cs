namespace Colo.Agent.Volumes;

/// <summary>
/// Makes frequent timers of one period tick together, by shortening their first wait. Each replica has such a timer, and waking the
/// threads costs far more than its work.
/// </summary>
internal sealed class AlignedTimers(TimeProvider time) : TimeProvider
{
    /// <summary>Slower timers stay spread, because their work may use the disk.</summary>
    private static readonly TimeSpan PeriodLimit = TimeSpan.FromSeconds(1);

    public override long TimestampFrequency => time.TimestampFrequency;

    public override long GetTimestamp() => time.GetTimestamp();

    public override DateTimeOffset GetUtcNow() => time.GetUtcNow();

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        bool isFrequent = dueTime == period && period > TimeSpan.Zero && period < PeriodLimit;
        TimeSpan sinceTick = isFrequent ? new(time.GetElapsedTime(0).Ticks % period.Ticks) : TimeSpan.Zero;
        return time.CreateTimer(callback, state, dueTime - sinceTick, period);
    }
}
