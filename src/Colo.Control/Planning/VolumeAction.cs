using Colo.Contracts;

namespace Colo.Control;

/// <summary>One idempotent step of a plan. Actions run in order, and the first failure ends the reconcile.</summary>
public abstract record VolumeAction
{
    private protected VolumeAction()
    {
    }

    public abstract record AgentCall(string Node) : VolumeAction;

    /// <summary>A call to the node that the record names as the primary of this term.</summary>
    public abstract record PrimaryCall(string Node, long Term) : AgentCall(Node);

    public sealed record CreateRecord(VolumeRecord Record) : VolumeAction;

    /// <summary>Replaces the record by compare-and-swap. Adds an ID if the record has none.</summary>
    public sealed record ReplaceRecord(VolumeRecord Expected, VolumeRecord Next, string Reason) : VolumeAction;

    /// <param name="MustExist">The record says that this node holds data. Creating an empty replica instead would lose it.</param>
    public sealed record PreparePrimary(string Node, long Term, bool MustExist) : PrimaryCall(Node, Term)
    {
        /// <summary>The recovery point to serve if the replica is still a secondary. Null: use the spec's value.</summary>
        public RecoveryPoint? RecoveryPoint { get; init; }
    }

    /// <param name="MustExist">The record says that this node holds data. Creating an empty replica instead would lose it.</param>
    public sealed record PrepareSecondary(string Node, long Term, string PrimaryNode, bool MustExist = false) : AgentCall(Node);

    /// <param name="WithoutResync">The replica will be promoted with its current content.</param>
    public sealed record StartSecondary(string Node, long Term, bool WithoutResync = false) : AgentCall(Node);

    public sealed record StartPrimary(string Node, long Term, string SecondaryNode, bool IsFull = false) : PrimaryCall(Node, Term);

    /// <summary>The primary connects to a started secondary and resyncs it.</summary>
    public sealed record AttachSecondary(string Node, long Term, string SecondaryNode, bool IsFull = false) : PrimaryCall(Node, Term);

    /// <summary>The primary records Stale before it acknowledges another write.</summary>
    /// <param name="SecondaryNode">Empty: every secondary.</param>
    public sealed record DetachSecondary(string Node, long Term, string SecondaryNode = "") : PrimaryCall(Node, Term);

    /// <summary>Sends changed <see cref="ReplicaSettings"/> to the primary. The guest does not notice.</summary>
    public sealed record ApplySettings(string Node, long Term) : PrimaryCall(Node, Term);

    /// <summary>Prepares an open replica again, so that it grows to the record's size. A primary pauses its guest for that.</summary>
    public sealed record Grow(string Node, long Term, Role Role) : AgentCall(Node);

    /// <summary>Tells a primary that is trying to reconnect that the secondary's agent answers, and at which address.</summary>
    public sealed record UpdatePeer(string Node, long Term, string SecondaryNode) : PrimaryCall(Node, Term);

    /// <summary>Opens a closed replica in its stored role, so that it reports what it holds.</summary>
    /// <param name="BegunTerm">A released primary of an older term stays closed, and reports itself as fenced.</param>
    public sealed record FindReplica(string Node, long BegunTerm = 1) : AgentCall(Node);

    public sealed record Checkpoint(string Node, long Term, string Reason) : PrimaryCall(Node, Term);

    /// <summary>Starts a verify, or applies the spec's rate limit to the running one. An empty ID lets the agent choose one.</summary>
    public sealed record Verify(string Node, long Term, string Id = "", bool IsRequested = false) : PrimaryCall(Node, Term);

    /// <summary>Starts to copy spec.source into the disk. The record already names that source.</summary>
    public sealed record Fill(string Node, long Term, SourceVolume? Volume, SourceSecret? Secret = null) : PrimaryCall(Node, Term);

    /// <summary>Starts the fill that the record names, from a snapshot of the volume itself, or from the given backup.</summary>
    public sealed record Revert(string Node, long Term, VolumeFill Round, SourceSecret? Backup = null) : PrimaryCall(Node, Term);

    /// <summary>Checks that the candidate can serve as primary now. If the check fails, the record stays unchanged.</summary>
    /// <param name="Term">The term that the candidate would serve under.</param>
    /// <param name="AcceptDataLoss">
    /// A user forces the failover. The candidate stores that, so it is known after a crash of the operator. When the former primary
    /// returns, its copy is overwritten without another request.
    /// </param>
    public sealed record CheckCandidate(string Node, long Term, RecoveryPoint RecoveryPoint, bool AcceptDataLoss = false) : AgentCall(Node);

    /// <summary>The record already names this node and term.</summary>
    /// <param name="WaitForSecondary">
    /// Set if the former primary is reachable and holds the same data. Guest I/O then waits until it is attached, so that every write
    /// reaches both nodes. Otherwise the new primary records it as Stale and serves at once.
    /// </param>
    public sealed record Promote(string Node, long Term, RecoveryPoint RecoveryPoint, bool WaitForSecondary = false)
        : PrimaryCall(Node, Term);

    public sealed record HoldWrites(string Node, long Term) : PrimaryCall(Node, Term);

    /// <param name="Record">The basis of the decision. A replica that saw a newer one refuses. Null if the volume is deleted.</param>
    public sealed record DeleteReplica(string Node, long Term, VolumeRecord? Record) : AgentCall(Node)
    {
        /// <summary>The primary's content does not descend from this copy's. So the agent sets it aside.</summary>
        public bool MayHaveOwnWrites { get; init; }
    }

    public sealed record DeleteRecord : VolumeAction;
}
