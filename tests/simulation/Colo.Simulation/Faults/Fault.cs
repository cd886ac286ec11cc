namespace Colo.Simulation.Faults;

internal enum FaultKind
{
    AgentKilled,
    AgentsKilled,
    AgentRestarted,
    PowerLost,
    PowerLostOnBoth,

    /// <summary>The secondary, then, when it misses writes, the primary too; and the secondary comes back alone.</summary>
    BothDownStaleFirst,
    Paused,

    /// <summary>The primary goes at the moment when the next such thing is under way.</summary>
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

    /// <summary>The present connections lose what they send for a while; new ones and keepalives pass.</summary>
    FlowHeldBack,
    NetworkSlow,
    ArbiterDown,
    ArbiterLosesAnswers,
    ArbiterSlow,

    /// <summary>The record is gone from the status of its object, or an old copy of it was restored.</summary>
    RecordLost,
    RecordRestored,

    /// <summary>An update of the record arrives seconds late, after the agent that sent it has restarted.</summary>
    UpdateArrivesLate,

    /// <summary>The VM dies and its agent lives; the next VM boots at once.</summary>
    GuestKilled,

    /// <summary>The same, while its connection fails: what it had written arrives when the next one has begun.</summary>
    GuestKilledWhileCutOff,
    ReadsFail,
    WritesFail,
    FlushesFail,
    DiskFull,
    BuffersFull,
    DiskSlow,
    DiskHangs,

    /// <summary>Only the replica's disk does not answer. The pool's probe and its small files do.</summary>
    DiskHangsAlone,
    SectorsUnreadable,

    /// <summary>A writeback fails on the primary and the pages are evicted, so reads return the older content.</summary>
    WritebackFails,

    /// <summary>A whole file system, to a moment when the machine was off.</summary>
    DiskSetBack,

    /// <summary>From a backup, as other files.</summary>
    DiskRestored,

    /// <summary>Under the replica's name lies what no replica of this volume has ever held.</summary>
    DiskForeign,

    /// <summary>The agent starts without its pool: the directory is there and empty. Later the pool is mounted over what was created meanwhile.</summary>
    PoolMissing,

    /// <summary>The pool loses its device for a moment and with it what was not flushed. It is mounted again, and the agent restarted. The machine goes on.</summary>
    PoolRemounted,

    /// <summary>The agent starts without its pool, and a new copy has been completed in the empty directory. The old one is mounted over it while the primary is away.</summary>
    PoolReturnsOverNewCopy,

    StateRots,
    LineageRots,
    ActivityRots,
    MapRots,
    BuffersRot,
    ClockJumps,
    OperatorKilled,

    /// <summary>A leader stops for a while. Its successor acts, and then it wakes up and goes on for a moment.</summary>
    OperatorPaused,
    CallsRepeated,

    /// <summary>The second copy moves to a third node, the former one is deleted, and it moves back. Then the same call to delete it arrives once more,
    /// from a leader that was paused.</summary>
    DeleteArrivesLate,

    /// <summary>Its node goes away and shall hold no replica; the second copy moves to a third one, and then it comes back.</summary>
    SecondaryReplaced,
    SwitchoverAsked,
    FailoverAsked,
    CheckpointAsked,
    ResyncAsked,

    VerifyAsked,

    /// <summary>Sectors of the secondary's disk change silently.</summary>
    SecondaryRots,

    /// <summary>The primary serves alone and cannot be reached. A person accepts the loss of what it alone has.</summary>
    ForcedOverUnreachable,

    /// <summary>The same during a resync: the secondary goes back to what it held before.</summary>
    ForcedDuringResync,

    /// <summary>The same with an old copy of the record.</summary>
    ForcedOverOldRecord,
}

/// <summary>One thing that goes wrong (or that a person asks for), and when: at a time, or shortly after something has happened for the n-th
/// time.</summary>
internal sealed record Fault(int Number, FaultKind Kind, string Node, TimeSpan At, TimeSpan Lasts, double Chance)
{
    /// <summary>A line of the coverage table; null: at <see cref="At"/>, otherwise so long after it.</summary>
    public string? After { get; init; }

    public int Nth { get; init; } = 1;

    public override string ToString() => FormattableString.Invariant(
        $"#{Number} {Kind} {Node} {(After is null ? "at" : $"after {After} ({Nth}) +")} {At.TotalSeconds:F3} s for {Lasts.TotalSeconds:F3} s, {Chance:F2}");
}
