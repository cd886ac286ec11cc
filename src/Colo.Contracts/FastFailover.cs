namespace Colo.Contracts;

/// <summary>The timers that follow a short <see cref="FailoverSpec.HeartbeatTimeout"/>.</summary>
public static class FastFailover
{
    /// <summary>The ordinary timers suit this timeout and all longer ones.</summary>
    private static readonly TimeSpan OrdinaryTimeout = TimeSpan.FromSeconds(3);

    /// <summary>The least value that a spec allows.</summary>
    private static readonly TimeSpan ShortestTimeout = TimeSpan.FromMilliseconds(500);

    /// <summary>Null if the ordinary timers apply. They always do if a needless failover would discard writes.</summary>
    public static TimeSpan? TimeoutOf(FailoverSpec failover, RecoveryPoint recoveryPoint) =>
        recoveryPoint == RecoveryPoint.LatestWrite ? TimeoutOf(failover.HeartbeatTimeout.Value) : null;

    public static TimeSpan? TimeoutOf(VolumeStatus report) => report.FastTimeout is { } given ? TimeoutOf(given.ToTimeSpan()) : null;

    /// <summary>The time between an agent's heartbeats.</summary>
    public static TimeSpan Pulse(TimeSpan timeout) => timeout / 5;

    /// <summary>A secondary reports its primary as silent after this time, so that the operator knows it when the timeout ends.</summary>
    public static TimeSpan SilentAfter(TimeSpan timeout) => timeout * 0.6;

    /// <summary>The operator suspects an agent after this time.</summary>
    public static TimeSpan LateAfter(TimeSpan timeout) => timeout * 0.8;

    private static TimeSpan? TimeoutOf(TimeSpan timeout) =>
        timeout >= OrdinaryTimeout ? null : timeout > ShortestTimeout ? timeout : ShortestTimeout;
}
