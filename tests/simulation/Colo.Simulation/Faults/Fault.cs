using System.Globalization;

namespace Colo.Simulation.Faults;

internal enum FaultKind
{
    AgentKilled,
    AgentsKilled,
    AgentRestarted,
    PowerLost,
    PowerLostOnBoth,

    /// <summary>The secondary goes down and becomes stale. Then the primary goes down, and the secondary returns first.</summary>
    BothDownStaleFirst,
    Paused,

    /// <summary>The primary fails during the next operation of this kind.</summary>
    FailoverDuringCheckpoint,
    FailoverDuringResync,
    FailoverDuringCommit,
    FailoverDuringFailover,
    PeersCut,
    PeersCutOneWay,
    NodeCutOff,
    ArbiterCutOff,
    ControlCutOff,
    ConnectionsBroken,

    /// <summary>The data of existing connections is delayed. New connections and keepalives pass.</summary>
    FlowHeldBack,
    NetworkSlow,
    ArbiterDown,
    ArbiterLosesAnswers,
    ArbiterSlow,

    /// <summary>The record disappears from the object's status.</summary>
    RecordLost,
    RecordRestored,

    /// <summary>A person swaps the roles or changes the secondary's state. The revision stays.</summary>
    RecordEdited,

    /// <summary>An update of the record arrives seconds late, after the agent that sent it has restarted.</summary>
    UpdateArrivesLate,

    /// <summary>The VM dies while its agent keeps running. The next VM boots at once.</summary>
    GuestKilled,

    /// <summary>The VM dies while its packets are delayed. They arrive after the next VM has started.</summary>
    GuestKilledWhileCutOff,
    ReadsFail,
    WritesFail,
    FlushesFail,
    DiskFull,
    BuffersFull,

    /// <summary>The medium of the buffers has less room than their limit. It stays so after the faults have ended.</summary>
    BuffersScarce,

    /// <summary>Every second write of the secondary's epoch record fails, but takes effect.</summary>
    EpochRecordFails,
    DiskSlow,
    DiskHangs,

    /// <summary>Only the replica's disk does not answer. The pool's probe and its small files do.</summary>
    OnlyDiskFileHangs,
    SectorsUnreadable,

    /// <summary>A writeback fails on the primary and the pages are evicted, so reads return the older content.</summary>
    WritebackFails,

    /// <summary>The same on the secondary. The primary then restarts and recopies from it.</summary>
    WritebackFailsOnSecondary,

    /// <summary>The attach of a restarted primary takes longer than the primary waits for its secondary.</summary>
    RejoinSlow,

    /// <summary>A primary stalls between reading the lineage and announcing. A new leader rebuilds the secondary meanwhile.</summary>
    RebuiltDuringAttach,

    /// <summary>A former primary with unacknowledged writes restarts in order, before the new primary has attached it.</summary>
    FormerPrimaryRestarted,

    /// <summary>A degraded primary cannot sync its dirty map when it shuts down.</summary>
    MapFailsAtStop,

    /// <summary>A writeback of a degraded primary's dirty map fails. The agent is killed before a sync reports that.</summary>
    MapWritebackFails,

    /// <summary>The secondary is closed after a restarted primary has connected, and before it reads the lineage.</summary>
    ClosedDuringAttach,

    /// <summary>The primary cannot write its lineage, and then loses its connection to the secondary.</summary>
    LineageFails,

    /// <summary>The primary's disk fails both reads and writes while the secondary is out of date and attached.</summary>
    DiskFailsDuringResync,

    /// <summary>The primary loses unflushed writes. Its connection breaks just before it writes one of them back.</summary>
    RecopyInterrupted,

    /// <summary>The guest writes only during an attach. The resync then stalls until the activity log has cooled.</summary>
    ResyncOutlastsLog,

    /// <summary>The whole file system is rolled back to an offline snapshot.</summary>
    DiskRolledBack,

    /// <summary>The disk file is replaced with a copy from a backup.</summary>
    DiskRestored,

    /// <summary>The disk is replaced with that of another volume.</summary>
    DiskForeign,

    /// <summary>The agent starts with an empty pool directory. Later the pool is mounted over it.</summary>
    PoolMissing,

    /// <summary>The pool's device disappears briefly and loses unflushed writes. The agent restarts, but the machine does not.</summary>
    PoolRemounted,

    /// <summary>
    /// A new copy is built in an empty pool directory. Then the primary fails, and the old pool is mounted over the new copy.
    /// </summary>
    PoolReturnsOverNewCopy,

    /// <summary>The pool is unmounted under a running agent. The open files keep working, and their paths lead nowhere.</summary>
    PoolDetached,

    /// <summary>The same, but the paths lead to an older copy of the replica.</summary>
    PoolDetachedOverOlderCopy,

    /// <summary>
    /// The user accepts the disk of an outdated secondary, which is then resynced. Later the primary fails, and the secondary returns from
    /// a snapshot of an older generation.
    /// </summary>
    AcceptedCopyReverted,

    StateRots,
    LineageRots,
    ActivityRots,
    MapRots,
    BuffersRot,
    ClockJumps,
    OperatorKilled,

    /// <summary>The leader is paused and a new one takes over. Then the former leader runs again for a moment.</summary>
    OperatorPaused,
    CallsRepeated,

    /// <summary>The secondary moves to a third node and back. Then the call that deleted its first copy arrives again.</summary>
    DeleteArrivesLate,

    /// <summary>The secondary's node goes down and is excluded. It returns after the secondary has moved to a third node.</summary>
    SecondaryReplaced,
    SwitchoverAsked,
    FailoverAsked,
    CheckpointAsked,
    ResyncAsked,

    VerifyAsked,

    /// <summary>The user raises the size, sometimes first to one that no pool can hold.</summary>
    GrowthAsked,

    /// <summary>Sectors of the secondary's disk change silently.</summary>
    SecondaryRots,

    /// <summary>The primary is degraded and unreachable. The user forces a failover and accepts data loss.</summary>
    ForcedOverUnreachable,

    /// <summary>A forced failover during a resync. The secondary returns to its content from before the resync.</summary>
    ForcedDuringResync,

    /// <summary>A forced failover after an old record was restored.</summary>
    ForcedOverOldRecord,

    /// <summary>The node returns, as after a power loss, with a snapshot that was taken while its agent ran.</summary>
    PrimaryRevertedHot,
    SecondaryRevertedHot,
    SecondaryRevertedIntoResync,

    /// <summary>The snapshot was taken while the agent was stopped. The other node may be down when this one returns.</summary>
    PrimaryRevertedCold,
    SecondaryRevertedCold,

    /// <summary>The hot snapshot was taken among the other faults of the run, in any role.</summary>
    RevertedToEarlySnapshot,

    /// <summary>The record is restored to the time before a move to a third node. The replaced node returns before the primary.</summary>
    RecordRestoredBeforeMove,

    /// <summary>Both nodes fail during a resync without a lineage. The user forces a failover to the half-copied disk.</summary>
    ForcedToHalfCopiedDisk,

    /// <summary>No operator runs for a long time. Then the primary dies, and the secondary may restart.</summary>
    CheckpointsStopped,

    /// <summary>The operator dies after one of the steps of a switchover. The record is then restored to the time before it.</summary>
    RecordRestoredInSwitchover,

    /// <summary>The disk fails a flush and discards its own cache. The agent dies before it gets the error.</summary>
    KilledInFailingFlush,

    /// <summary>The disk discards its own cache, and reports that only to a flush of another volume.</summary>
    FlushOfOtherVolumeFails,

    /// <summary>The primary's agent dies in a flush that succeeds. The secondary loses power, and the operator is away.</summary>
    KilledInFlushBesidePowerLoss,

    /// <summary>As <see cref="KilledInFailingFlush"/>, on the candidate of a requested failover that the record already names.</summary>
    KilledInFlushOfPromotion,

    /// <summary>As <see cref="KilledInFailingFlush"/>, on a secondary whose primary cannot reach the arbiter.</summary>
    KilledInFlushBesideHeldPrimary,

    /// <summary>As <see cref="KilledInFailingFlush"/>, on a secondary whose primary cannot reach the arbiter or the operator.</summary>
    KilledInFlushBesideCutOffPrimary,

    /// <summary>The primary is reverted or dies in a failing flush. The candidate dies just after the record has named it.</summary>
    CandidateDiesBesideWorseCopy,

    /// <summary>The primary's writes of lineage.state hang. Its other files work.</summary>
    LineageHangs,

    /// <summary>The operator dies after it has recorded a failover. The record is lost or restored before the promotion ends.</summary>
    RecordLostInFailover,

    /// <summary>The primary's agent is stopped in order, and stays away until a failover to the last checkpoint.</summary>
    PrimaryShutDown,

    /// <summary>A full resync goes to a disk that caches writes much faster than it stores them.</summary>
    ResyncToSlowDisk,

    /// <summary>A flush takes longer than the peer timeout on both disks.</summary>
    BothFlushesSlow,

    /// <summary>The guest writes much faster than the disks can store, and does not flush.</summary>
    WriteBurst,

    /// <summary>One node loses power, and the disk of the other stalls for more than a minute.</summary>
    SlowFlushBesidePowerLoss,

    /// <summary>The primary's disk stalls for less than two minutes, in a mode in which every failover discards writes.</summary>
    PrimaryStalls,

    /// <summary>A guest queues more reads or FUA writes than the primary's disk serves within its timeout.</summary>
    LongQueue,

    /// <summary>As <see cref="FlushOfOtherVolumeFails"/>, but among other faults.</summary>
    CacheDiscarded,

    /// <summary>As <see cref="KilledInFailingFlush"/>, but among other faults.</summary>
    CacheDiscardedAtKill,

    /// <summary>The agent dies in a flush that loses nothing.</summary>
    KilledInFlush,

    /// <summary>The node shuts down in order, and boots again.</summary>
    Rebooted,

    /// <summary>As <see cref="RecopyInterrupted"/>, but the connection breaks in three recopies in a row.</summary>
    RecopyKeepsBreaking,

    /// <summary>The primary loses its cache. While it restarts, it receives a call that a former leader had planned before.</summary>
    LateCallAtRestart,

    /// <summary>The primary loses its cache. After its restart, it cannot write its lineage for longer than the takeover timeout.</summary>
    LineageFailsAtRestart,

    /// <summary>The primary loses its cache. Its secondary grows before it restarts.</summary>
    GrowthMissed,

    /// <summary>The primary loses its cache. Its secondary rejects connections for longer than the takeover timeout.</summary>
    SecondaryClosesSlowly,

    /// <summary>The primary loses its cache, and is paused while it waits. Its secondary returns meanwhile.</summary>
    PausedWhileWaiting,

    /// <summary>The target of a switchover loses its cache while the primary is released.</summary>
    TargetLosesCache,

    /// <summary>The primary's pool has no space for a hole that the guest writes to.</summary>
    PoolStaysFull,

    /// <summary>The agent answers, but cannot write the lineage. It may restart meanwhile, and then fails to open its replica.</summary>
    ReplicaUnusable,

    /// <summary>Both nodes are cut off for a minute, and the secondary loses its cache. The primary is the last to return.</summary>
    SharedOutage,

    /// <summary>Writes of replica.state hang, while the rest of the pool works.</summary>
    StateFileHangs,

    /// <summary>The primary loses its cache, and then dies when the secondary has stored its announcement. The record is lost.</summary>
    RejoinInterrupted,

    /// <summary>Checkpoint buffers in the pool lose unflushed writes. Only their next flush reports that.</summary>
    BufferWritebackFails,

    /// <summary>The agent stops cleanly, and its pool then loses its unflushed writes.</summary>
    RemountedAfterStop,

    /// <summary>The guest pauses, and writes again while the primary flushes both disks to clear the activity log.</summary>
    WriteDuringClearing,

    /// <summary>The user changes spec.replicas to another value.</summary>
    ReplicasChanged,

    /// <summary>The user moves a volume with one copy, by a request or by excluding its node.</summary>
    SingleCopyMoved,

    /// <summary>The primary's agent is killed while a write is on one disk only, and its journal loses its last ranges.</summary>
    JournalCutShort,

    /// <summary>The guests pause, and both agents stop in order. Either one is first, by up to a minute.</summary>
    BothShutDown,

    /// <summary>Blocks of one disk get a flipped bit, zeroes or the content of another block.</summary>
    BlocksDamaged,

    BlocksDamagedOnBoth,

    /// <summary>The secondary's agent is killed. Blocks of the primary are damaged just before it returns.</summary>
    BlocksDamagedWhileDegraded,

    /// <summary>A page of the file of checksums is damaged in the same ways.</summary>
    ChecksumsDamaged,

    /// <summary>The guests pause until the checksums are stored.</summary>
    GuestsIdle,
}

/// <summary>A fault or a user's request. It starts at a fixed time, or shortly after the n-th occurrence of an event.</summary>
internal sealed record Fault(int Number, FaultKind Kind, string Node, TimeSpan At, TimeSpan Lasts, double Chance)
{
    /// <summary>The coverage event that <see cref="At"/> is relative to. Null means the start of the run.</summary>
    public string? After { get; init; }

    public int Nth { get; init; } = 1;

    public override string ToString() => string.Create(
        CultureInfo.InvariantCulture,
        $"#{Number} {Kind} {Node} {(After is null ? "at" : $"after {After} ({Nth}) +")} {At.TotalSeconds:F3} s for "
        + $"{Lasts.TotalSeconds:F3} s, {Chance:F2}");
}
