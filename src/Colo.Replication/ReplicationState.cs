namespace Colo.Replication;

/// <summary>QEMU's replication stages. README.md shows the table of <see cref="ReplicationTransitions"/>.</summary>
public enum ReplicationState
{
    None,

    Running,

    /// <summary>Serves, while the buffer is committed into the secondary disk.</summary>
    Failover,

    /// <summary>Serves from the buffer and the disk together, because the commit failed. It is repeated after a pause.</summary>
    FailoverFailed,

    Done,
}

public enum ReplicationEvent
{
    Start,

    /// <summary>Start before a resync. Also allowed on a running secondary whose primary has returned.</summary>
    Rebuild,
    Checkpoint,

    /// <summary>Stop without failover, after a final checkpoint.</summary>
    Stop,

    /// <summary>Stop with failover if there is nothing to commit (primary, or LatestWrite).</summary>
    FailoverAtOnce,

    /// <summary>Stop with failover if the buffer must be committed (LastCheckpoint).</summary>
    FailoverWithCommit,
    CommitDone,
    CommitFailed,

    /// <summary>The replica retries a failed commit.</summary>
    CommitRepeated,
}

public static class ReplicationTransitions
{
    public static ReplicationState Next(ReplicationState state, ReplicationEvent what) => (state, what) switch
    {
        (ReplicationState.None, ReplicationEvent.Start or ReplicationEvent.Rebuild) => ReplicationState.Running,

        (ReplicationState.Running, ReplicationEvent.Rebuild) => ReplicationState.Running,
        (ReplicationState.Running, ReplicationEvent.Checkpoint) => ReplicationState.Running,
        (ReplicationState.Running, ReplicationEvent.Stop) => ReplicationState.Done,
        (ReplicationState.Running, ReplicationEvent.FailoverAtOnce) => ReplicationState.Done,
        (ReplicationState.Running, ReplicationEvent.FailoverWithCommit) => ReplicationState.Failover,

        (ReplicationState.Failover, ReplicationEvent.CommitDone) => ReplicationState.Done,
        (ReplicationState.Failover, ReplicationEvent.CommitFailed) => ReplicationState.FailoverFailed,

        (ReplicationState.FailoverFailed, ReplicationEvent.CommitRepeated) => ReplicationState.Failover,

        // These calls are idempotent after a promotion, as in QEMU. A control plane that restarts can repeat them.
        (ReplicationState.Failover or ReplicationState.FailoverFailed or ReplicationState.Done,
            ReplicationEvent.Start or ReplicationEvent.Rebuild or ReplicationEvent.Checkpoint or ReplicationEvent.Stop
            or ReplicationEvent.FailoverAtOnce or ReplicationEvent.FailoverWithCommit) => state,

        _ => throw new ReplicationException(ReplicationFault.WrongState, Explain(state, what)),
    };

    private static string Explain(ReplicationState state, ReplicationEvent what) => state switch
    {
        ReplicationState.None => $"{what}: replication was not started. Call Start first",
        ReplicationState.Running => $"{what}: replication is already running",
        _ => $"{what} is not allowed in state {state}",
    };
}
