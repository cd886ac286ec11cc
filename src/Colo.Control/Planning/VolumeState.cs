using Colo.Contracts;

namespace Colo.Control;

/// <summary>What is the case with a volume. The table in README.md is this enum; <see cref="VolumePlanner"/> switches over it.</summary>
public enum VolumeState
{
    Unrecorded,
    Unplaced,

    /// <summary>The record is gone, or an old copy of it was restored; the replicas know better.</summary>
    RecordLost,
    Deleting,
    SwitchingOver,
    PrimarySuspect,
    TakingOver,
    PrimaryLost,
    Promoting,
    PrimaryUnprepared,
    PrimaryWaiting,
    SpecInvalid,
    Replacing,
    Rebuilding,
    SecondaryLost,
    SecondaryUnprepared,
    SecondaryStopped,
    Committing,
    Unattached,
    Syncing,
    LinkBroken,

    /// <summary>Both copies are in sync, but a failover gives the last checkpoint, and the secondary has none.</summary>
    CheckpointMissing,
    Protected,
}

/// <summary>What the reconciler decided in one round.</summary>
/// <param name="State">What it saw.</param>
/// <param name="Actions">What to do now, in order; empty: wait.</param>
/// <param name="Message">Why, in one sentence for people.</param>
/// <param name="RecheckAfter">When nothing else happens, look again then.</param>
public sealed record VolumePlan(VolumeState State, IReadOnlyList<VolumeAction> Actions, string Message, TimeSpan RecheckAfter)
{
    public VolumePhase Phase { get; init; }

    /// <summary>Nodes that were chosen to create a copy.</summary>
    public IEnumerable<string> NewCopies => Actions.SelectMany(action => (State, action) switch
    {
        (VolumeState.Unrecorded, VolumeAction.CreateRecord create) => [create.Record.Primary, create.Record.Secondary],
        (VolumeState.Replacing, VolumeAction.ReplaceRecord replace) => [replace.Next.Secondary],
        _ => Enumerable.Empty<string>(),
    });

    /// <summary>Both copies are equal and attached: they can be checkpointed and compared.</summary>
    public bool IsInSync => State is VolumeState.Protected or VolumeState.CheckpointMissing;

    /// <summary>Done if the candidate refuses to become primary: the one that was stopped for it serves again. Null: nothing was stopped.</summary>
    public VolumeAction? IfRefused { get; init; }

    /// <summary>What became of a switchover that was asked for; null: none was.</summary>
    public SwitchoverProgress? Switchover { get; init; }

    /// <summary>What became of a failover that was asked for; null: none was.</summary>
    public FailoverDecision? Failover { get; init; }

    /// <summary>What became of the request to fill a copy again; null: there was none, or the volume is busy with something else.</summary>
    public RebuildProgress? Rebuild { get; init; }

    public DeletionProgress? Deletion { get; init; }

    /// <summary>The node that is to become primary, by a request or by a plan; null: nobody.</summary>
    public string? TargetPrimary { get; init; }

    /// <summary>What in the spec is not, or cannot be, applied; null: nothing.</summary>
    public UnappliedSpec? Unapplied { get; init; }
}

/// <summary>Why a spec is not what is the case.</summary>
/// <param name="Reason">One word in CamelCase.</param>
public sealed record UnappliedSpec(string Reason, string Message)
{
    public const string InvalidSpec = "InvalidSpec";
    public const string ResizeNotSupported = "ResizeNotSupported";
    public const string NotSupported = "NotSupported";
    public const string NoPlacement = "NoPlacement";
    public const string NotAReplica = "NotAReplica";
}
