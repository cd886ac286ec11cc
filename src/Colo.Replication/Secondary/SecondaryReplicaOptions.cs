using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

public sealed record SecondaryReplicaOptions
{
    public required BufferPolicy Buffer { get; init; }

    public bool KeepsCheckpoint { get; init; } = true;

    /// <summary>Stores durably that the commit of a failover is complete. No flush is acknowledged before that.</summary>
    public Func<Task> StoreCommittedAsync { get; init; } = () => Task.CompletedTask;

    /// <summary>Called before a primary first changes the disk or its lineage. If it throws, nothing is changed.</summary>
    public Func<Task> BeforeOverwriteAsync { get; init; } = () => Task.CompletedTask;
}

/// <param name="Disk">The caller disposes it after the replica.</param>
/// <param name="Epochs">The replica closes the overlays when it is disposed. Their files stay.</param>
public sealed record SecondaryStores(IBlockDevice Disk, IEpochStore Epochs, ITermStore Terms, ReplicaLineage Lineage);

public sealed record BufferPolicy
{
    public const long MinimumLimitBytes = 1 << 20;

    /// <param name="limitBytes">At least 1 MiB, to hold the writes in flight.</param>
    /// <param name="highWaterBytes">The size at which a checkpoint is requested. 0 means three quarters of the limit.</param>
    /// <param name="fullTimeout">How long a write of the secondary VM waits at the limit for a checkpoint. The default is 5 s.</param>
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
