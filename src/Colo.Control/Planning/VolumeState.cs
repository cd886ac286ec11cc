using Colo.Contracts;

namespace Colo.Control;

/// <summary>The states that <see cref="VolumePlanner"/> distinguishes. README.md describes each one.</summary>
public enum VolumeState
{
    Unrecorded,
    Unplaced,

    /// <summary>The record is missing, or is older than the replicas.</summary>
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

    /// <summary>Both replicas are in sync, but the recovery point is LastCheckpoint and the secondary has no checkpoint.</summary>
    CheckpointMissing,
    Protected,
}

/// <param name="Actions">The actions to run, in order. Empty: wait.</param>
/// <param name="Message">The reason, for the status.</param>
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

    /// <summary>Reopens copies if the one that should serve refuses. Each action runs, even if another fails.</summary>
    public IReadOnlyList<VolumeAction> IfRefused { get; init; } = [];

    /// <summary>Null: no switchover was requested.</summary>
    public SwitchoverProgress? Switchover { get; init; }

    /// <summary>Null: no failover was requested.</summary>
    public FailoverDecision? Failover { get; init; }

    /// <summary>Null: no resync was requested, or another operation has priority.</summary>
    public RebuildProgress? Rebuild { get; init; }

    public DeletionProgress? Deletion { get; init; }

    /// <summary>The value of <see cref="ReportTrust.Annotation"/> that the message offers to the user, or null.</summary>
    public string? Consent { get; init; }

    public string? TargetPrimary { get; init; }

    public UnappliedSpec? Unapplied { get; init; }
}

/// <param name="Reason">One word in CamelCase.</param>
public sealed record UnappliedSpec(string Reason, string Message)
{
    public const string InvalidSpec = "InvalidSpec";
    public const string ResizeNotSupported = "ResizeNotSupported";
    public const string NotSupported = "NotSupported";
    public const string NoPlacement = "NoPlacement";
    public const string NotAReplica = "NotAReplica";
}
