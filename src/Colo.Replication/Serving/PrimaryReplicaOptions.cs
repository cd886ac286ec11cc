using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

public sealed record PrimaryReplicaOptions
{
    public const int DefaultResyncChunkBytes = PoolActivity.ChunkBytes;
    public const long DefaultResyncSettleBytes = 32 << 20;
    public const long DefaultJournalBytes = 96 << 20;

    public required VolumeUid Uid { get; init; }

    public required string Node { get; init; }

    public required Term Term { get; init; }

    /// <summary>
    /// The term of the last forced failover to this copy, if any. Only a forced failover allows a resync to discard the degraded writes of
    /// an earlier primary.
    /// </summary>
    public Term ForcedTerm { get; init; }

    /// <summary>The user has accepted this copy, so it serves although it never had the generation that the record names.</summary>
    public Func<VolumeRecord, bool> AcceptsOlderCopy { get; init; } = _ => false;

    /// <summary>The file under the replica's device. After a failed flush it may return older content without an error.</summary>
    public ILocalDisk? Disk { get; init; }

    /// <summary>By default nothing can be saved, so a verify overwrites no block that differs.</summary>
    public SavedBlocks SavedBlocks { get; init; } = new(null);

    /// <summary>A flush failed before the last reopen. The guest's next flush fails, unless the secondary has the writes.</summary>
    public bool HasUnreportedLoss { get; init; }

    /// <summary>Called when that loss was reported or repaired.</summary>
    public Func<Task> ForgetLossAsync { get; init; } = () => Task.CompletedTask;

    /// <summary>How often the replica was reopened in a row to recover lost writes. Null if its owner cannot reopen it.</summary>
    public int? Reopens { get; init; }

    /// <summary>The primary degrades if a forward takes longer. The timeout never decides who may write.</summary>
    public TimeSpan PeerTimeout { get; init; } = TimeSpan.FromSeconds(10);

    /// <summary>How long a restarted primary waits for its InSync secondary before it degrades.</summary>
    public TimeSpan AttachTimeout { get; init; } = TimeSpan.FromSeconds(30);

    public TimeSpan TakeoverTimeout { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>False if the secondary is known to be unreachable. A promoted primary then records Stale and serves at once.</summary>
    public bool WaitForSecondary { get; init; } = true;

    /// <summary>The former primary was stopped in order. Instead of recording Stale at once, this one waits for a request.</summary>
    public bool DefersStale { get; init; }

    /// <summary>The arbiter cannot stop with the other node. So an idle guest does not end a deferral of Stale.</summary>
    public bool IsOnOneMachine { get; init; }

    /// <summary>The first pause between attempts to reach the arbiter. It doubles up to <see cref="ArbiterRetryLast"/>.</summary>
    public TimeSpan ArbiterRetryFirst { get; init; } = TimeSpan.FromMilliseconds(100);

    public TimeSpan ArbiterRetryLast { get; init; } = TimeSpan.FromSeconds(5);

    /// <inheritdoc cref="IReplicaEnvironment.WaitForPollTurnAsync"/>
    public Func<CancellationToken, Task> WaitForPollTurnAsync { get; init; } = _ => Task.CompletedTask;

    /// <summary>The first value of <see cref="PrimaryReplica.ResyncSettings"/>.</summary>
    public ResyncSpec ResyncSettings { get; init; } = new();

    /// <summary>The unit that a resync copies, and locks against guest writes.</summary>
    public int ResyncChunkBytes { get; init; } = DefaultResyncChunkBytes;

    /// <summary>A resync or verify skips a hole of both disks from this length on. A shorter one is not worth the round trip.</summary>
    public long MinSkippedHoleBytes { get; init; } = DefaultResyncChunkBytes;

    /// <summary>A resync flushes both disks and saves its progress after this many bytes.</summary>
    public long ResyncSettleBytes { get; init; } = DefaultResyncSettleBytes;

    /// <summary>The smallest window of the <see cref="WritePacer"/>. Even a slow disk must flush it quickly.</summary>
    public long WriteWindowBytes { get; init; } = WritePacer.DefaultWindowBytes;

    /// <summary>The journal is shortened after this much. Under scattered writes, the default does that with each full window.</summary>
    public long JournalBytes { get; init; } = DefaultJournalBytes;
}
