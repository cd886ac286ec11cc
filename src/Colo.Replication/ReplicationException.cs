namespace Colo.Replication;

public enum ReplicationFault
{
    StaleTerm,

    Superseded,

    /// <summary>The call is not allowed in the present state. The message names what is missing.</summary>
    WrongState,

    /// <summary>Disks that do not belong together (lengths differ, cannot be emptied).</summary>
    Mismatch,

    Unrelated,

    /// <summary>The record says InSync, but the secondary is not. It must be recorded as Stale and resynced.</summary>
    NeedsResync,

    CheckpointFailed,

    Failed,
}

/// <summary>A call was refused or failed. Never thrown on the I/O path.</summary>
public class ReplicationException(ReplicationFault fault, string message, LatchedError? error = null, Exception? inner = null)
    : Exception(message, inner)
{
    public ReplicationFault Fault { get; } = fault;

    internal CopyFault? CopyFault { get; init; }

    public LatchedError? Error { get; } = error;
}

public sealed class StaleTermException(Term given, Term seen)
    : ReplicationException(ReplicationFault.StaleTerm, $"{given} is superseded: this node has seen {seen}")
{
    public Term Seen { get; } = seen;
}
