using Colo.Contracts;

namespace Colo.Control;

public enum VolumeState
{
    /// <summary>The volume is new, and its nodes are not recorded yet.</summary>
    Unrecorded,

    /// <summary>Too few nodes fit the volume. The message says why.</summary>
    Unplaced,

    /// <summary>The record in the status is missing, outdated or edited. The operator recovers it from the copies.</summary>
    RecordLost,

    /// <summary>The copies are being deleted.</summary>
    Deleting,

    /// <summary>The primary and the secondary swap their roles as planned.</summary>
    SwitchingOver,

    /// <summary>The primary is silent or its pool fails, but the timeout has not expired.</summary>
    PrimarySuspect,

    /// <summary>The secondary is being recorded as the new primary.</summary>
    TakingOver,

    /// <summary>The primary is dead or faulted, and the secondary may not take over. The message says why.</summary>
    PrimaryLost,

    /// <summary>The new primary is recorded, and does not serve yet.</summary>
    Promoting,

    /// <summary>The primary has not opened its copy under this term.</summary>
    PrimaryUnprepared,

    /// <summary>The primary waits for access to the record.</summary>
    PrimaryWaiting,

    /// <summary>The spec is invalid.</summary>
    SpecInvalid,

    /// <summary>The copies are growing to <c>spec.size</c>.</summary>
    Growing,

    /// <summary>The secondary moves to another node.</summary>
    Replacing,

    /// <summary>The secondary is being prepared for a full resync.</summary>
    Rebuilding,

    /// <summary>The secondary is silent, its pool fails, or there is none.</summary>
    SecondaryLost,

    /// <summary>The secondary is faulted, or has not opened its copy under this term.</summary>
    SecondaryUnprepared,

    /// <summary>The secondary is open, but has not started.</summary>
    SecondaryStopped,

    /// <summary>A new primary writes its checkpoint buffer to its disk.</summary>
    Committing,

    /// <summary>Both copies are open, but the primary has not attached the secondary.</summary>
    Unattached,

    /// <summary>The primary copies the blocks that the secondary lacks.</summary>
    Syncing,

    /// <summary>The primary has lost its connection to the secondary.</summary>
    LinkBroken,

    /// <summary>The primary has lost acknowledged writes, and copies them back from the secondary.</summary>
    Recopying,

    /// <summary>The recovery point is LastCheckpoint, and the secondary has no checkpoint yet.</summary>
    CheckpointMissing,

    /// <summary>A secondary is in sync.</summary>
    Protected,

    /// <summary><c>spec.replicas</c> is 1, and the secondary is being removed.</summary>
    RemovingSecondary,

    /// <summary><c>spec.replicas</c> is 1, and the only copy serves.</summary>
    SingleCopy,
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
        (not VolumeState.RecordLost, VolumeAction.ReplaceRecord change) =>
            change.Next.Secondaries.Select(copy => copy.Node).Where(node => !change.Expected.Names(node)),
        _ => Enumerable.Empty<string>(),
    }).Where(node => node.Length > 0);

    /// <summary>The larger size that the actions write into the record, or null.</summary>
    public long? GrowsToBytes =>
        State == VolumeState.Growing && Actions is [VolumeAction.ReplaceRecord replace]
        && replace.Next.MinSizeBytes > replace.Expected.MinSizeBytes
            ? replace.Next.MinSizeBytes
            : null;

    /// <summary>The secondary is attached and has every write, so the copies can be checkpointed and compared.</summary>
    public bool IsInSync => State is VolumeState.Protected or VolumeState.Recopying or VolumeState.CheckpointMissing;

    /// <summary>The primary is in service, and so is a secondary unless the volume has one copy.</summary>
    public bool HasCompleteCopies => IsInSync || State == VolumeState.SingleCopy;

    /// <summary>The volume waits for nothing.</summary>
    public bool IsSteady => State is VolumeState.Protected or VolumeState.SingleCopy;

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

    /// <inheritdoc cref="CopyStep.Shortfall"/>
    public string? Shortfall { get; init; }

    public FailoverHold? Hold { get; init; }

    /// <summary>The actions discard this primary's writes. The caller first observes <see cref="VolumeInput.HasLateHeartbeat"/>.</summary>
    public ObservedReplica? SilenceToConfirm { get; init; }

    internal static VolumePlan Act(VolumeState state, string message, params VolumeAction[] actions) =>
        new(state, actions, message, VolumePlanner.BusyRecheck);

    internal static VolumePlan Wait(VolumeState state, string message, TimeSpan recheck) =>
        new(state, [], message, recheck);
}

public sealed record UnappliedSpec(string Reason, string Message)
{
    /// <summary>A value is invalid. The message names it.</summary>
    public const string InvalidSpec = "InvalidSpec";

    /// <summary>The disk has not reached <c>spec.size</c> yet.</summary>
    public const string Growing = "Growing";

    /// <summary>A copy cannot grow to <c>spec.size</c>, for example because its pool lacks room.</summary>
    public const string CannotGrow = "CannotGrow";

    /// <summary><c>spec.size</c> is less than the size of the disk.</summary>
    public const string CannotShrink = "CannotShrink";

    /// <summary>A field has no effect on this volume. The message names it.</summary>
    public const string NotSupported = "NotSupported";

    /// <summary>A copy cannot be placed as the spec requires.</summary>
    public const string NoPlacement = "NoPlacement";

    /// <summary><c>spec.placement.primaryNode</c> names a node that holds no copy.</summary>
    public const string NotAReplica = "NotAReplica";
}
