using Colo.Contracts;

namespace Colo.Replication;

/// <summary>Fixed for the life of a <see cref="SecondaryReplica"/>.</summary>
public sealed record SecondaryReplicaOptions
{
    public required BufferPolicy Buffer { get; init; }

    /// <summary>See <see cref="SecondaryReplica.KeepsCheckpoint"/>.</summary>
    public bool KeepsCheckpoint { get; init; } = true;
}

/// <summary>How large the hidden and active disk may grow together, and what happens then: never an unbounded file, never a wrong byte.</summary>
public sealed record BufferPolicy
{
    public const long MinimumLimitBytes = 1 << 20;

    /// <param name="limitBytes">1 MiB or more: less cannot hold the writes in flight.</param>
    /// <param name="onFull">What to do at the limit.</param>
    /// <param name="highWaterBytes">Where a checkpoint is asked for; 0: three quarters of the limit.</param>
    /// <param name="patience">How long writes of the secondary VM wait at the limit for a checkpoint; default 5 s.</param>
    public BufferPolicy(long limitBytes, BufferFullPolicy onFull, long highWaterBytes = 0, TimeSpan? fullTimeout = null)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(limitBytes, MinimumLimitBytes);
        ArgumentOutOfRangeException.ThrowIfNegative(highWaterBytes);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(highWaterBytes, limitBytes);
        LimitBytes = limitBytes;
        OnFull = onFull;
        HighWaterBytes = highWaterBytes == 0 ? limitBytes / 4 * 3 : highWaterBytes;
        FullTimeout = fullTimeout ?? TimeSpan.FromSeconds(5);
    }

    public long LimitBytes { get; }

    public long HighWaterBytes { get; }

    public BufferFullPolicy OnFull { get; }

    public TimeSpan FullTimeout { get; }
}
