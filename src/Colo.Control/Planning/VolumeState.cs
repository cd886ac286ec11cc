using Colo.Contracts;

namespace Colo.Control;

public enum VolumeState
{
    Unrecorded,
    Unplaced,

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
    Growing,
    Replacing,
    Rebuilding,
    SecondaryLost,
    SecondaryUnprepared,
    SecondaryStopped,
    Committing,
    Unattached,
    Syncing,
    LinkBroken,

    Recopying,
    CheckpointMissing,
    Protected,
}

/// <param name="Actions">The actions to run, in order. Empty: wait.</param>
/// <param name="Message">The reason, for the status.</param>
public sealed record VolumePlan(VolumeState State, IReadOnlyList<VolumeAction> Actions, string Message, TimeSpan RecheckAfter)
{
    public VolumePhase Phase { get; init; }

    public IEnumerable<string> NewCopies => Actions.SelectMany(action => (State, action) switch
    {
        (VolumeState.Unrecorded, VolumeAction.CreateRecord create) => [create.Record.Primary, create.Record.Secondary],
        (VolumeState.PrimaryLost, VolumeAction.ReplaceRecord again) => [again.Next.Primary, again.Next.Secondary],
        (VolumeState.Replacing, VolumeAction.ReplaceRecord replace) => [replace.Next.Secondary],
        _ => Enumerable.Empty<string>(),
    });

    /// <summary>The larger size that the actions write into the record, or null.</summary>
    public long? GrowsToBytes =>
        State == VolumeState.Growing && Actions is [VolumeAction.ReplaceRecord replace]
        && replace.Next.MinSizeBytes > replace.Expected.MinSizeBytes
            ? replace.Next.MinSizeBytes
            : null;

    /// <summary>The secondary is attached and has every write, so the copies can be checkpointed and compared.</summary>
    public bool IsInSync => State is VolumeState.Protected or VolumeState.Recopying or VolumeState.CheckpointMissing;

    /// <summary>Reopens copies if the one that should serve refuses. Each action runs, even if another fails.</summary>
    public IReadOnlyList<VolumeAction> IfRefused { get; init; } = [];

    /// <summary>Taken if the first action fails. The guest keeps writing, so a plan that is stuck must not stop the checkpoints.</summary>
    public VolumeAction.Checkpoint? DueCheckpoint { get; init; }

    /// <summary>Repeated beside the actions, so that the primary keeps waiting for the only complete copy.</summary>
    public VolumeAction.UpdatePeer? Reminder { get; init; }

    public SwitchoverProgress? Switchover { get; init; }

    public FailoverDecision? Failover { get; init; }

    /// <summary>Null: no resync was requested, or another operation has priority.</summary>
    public RebuildProgress? Rebuild { get; init; }

    /// <summary>Not null while the volume waits for its initial content.</summary>
    public FillStatus? Fill { get; init; }

    public DeletionProgress? Deletion { get; init; }

    public ConsumerPlan Consumers { get; init; } = ConsumerPlan.None;

    /// <summary>The value of <see cref="ReportTrust.Annotation"/> that the message offers to the user, or null.</summary>
    public string? Consent { get; init; }

    public string? TargetPrimary { get; init; }

    /// <summary>The actions are a switchover to the node of the volume's consumer.</summary>
    public bool FollowsConsumer { get; init; }

    public UnappliedSpec? Unapplied { get; init; }
}

public sealed record UnappliedSpec(string Reason, string Message)
{
    public const string InvalidSpec = "InvalidSpec";
    public const string Growing = "Growing";
    public const string CannotGrow = "CannotGrow";
    public const string CannotShrink = "CannotShrink";
    public const string NotSupported = "NotSupported";
    public const string NoPlacement = "NoPlacement";
    public const string NotAReplica = "NotAReplica";
}
