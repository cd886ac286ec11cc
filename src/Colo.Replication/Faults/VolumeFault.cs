using System.Diagnostics.CodeAnalysis;

namespace Colo.Replication;

/// <summary>Why a call failed. The agent maps each kind to a gRPC status.</summary>
public enum VolumeFaultKind
{
    StaleTerm,

    /// <summary>The replica's role or state, or the record, does not allow the call.</summary>
    Precondition,

    NotFound,

    InvalidArgument,

    AlreadyExists,

    /// <summary>The peer or the record is unreachable. A retry may succeed.</summary>
    Unavailable,

    Exhausted,

    Damaged,

    Failed,
}

/// <summary>A failed call on a replica. Users see the message. Never thrown on the I/O path.</summary>
public sealed class VolumeFaultException : Exception
{
    public VolumeFaultException(VolumeFaultKind kind, string message, Exception? cause = null)
        : base(message, cause) => Kind = kind;

    public VolumeFaultKind Kind { get; }

    /// <summary>Throws with <see cref="VolumeFaultKind.Precondition"/>.</summary>
    internal static void RefuseIf([DoesNotReturnIf(true)] bool isRefused, string reason)
    {
        if (isRefused)
        {
            throw new VolumeFaultException(VolumeFaultKind.Precondition, reason);
        }
    }
}
