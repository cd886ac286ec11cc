using Colo.Contracts;

namespace Colo.Control;

/// <param name="Volume">Spec, metadata and the last published status.</param>
public sealed record ReconcileRequest(ReplicatedVolume Volume, VolumeIntent Intent) : VolumeContext(Intent)
{
    /// <summary>The socket path to show in the status. Null: the agent's own path.</summary>
    public string? GuestSocket { get; init; }
}

public enum RequestVerb
{
    Switchover,
    Failover,
    Checkpoint,
    Resync,
    Verify,
}

/// <summary>The result of a user's request. The caller removes the request from the intent.</summary>
public sealed record SettledRequest(RequestVerb Verb, bool Done, string Message);

/// <summary>Something that happened to a volume. In a reconcile, a warning is a step that failed or set a copy aside.</summary>
public sealed record VolumeEvent(string Reason, string Message, bool IsWarning = false)
{
    /// <summary>
    /// Warning on a volume. A copy that may have data that the volume lacks was set aside on its node instead of being deleted.
    /// </summary>
    public const string ReplicaSetAside = "ReplicaSetAside";

    /// <summary>Warning on a volume. Blocks are damaged and have no good copy, so reads of them fail. The message names them.</summary>
    public const string DataDamaged = "DataDamaged";

    /// <summary>Warning on a volume and on a Node. Damaged blocks were repaired, so a disk may be failing.</summary>
    public const string BlocksRepaired = "BlocksRepaired";

    /// <summary>Warning on a volume or a VM. A planned step breaks a rule of the protocol, and does not run. Report this bug.</summary>
    public const string AssertionFailed = "AssertionFailed";
}

/// <summary>The result of planning. Nothing has been changed yet.</summary>
/// <param name="Plan">Null: the record could not be read.</param>
/// <param name="Status">The status to publish before the actions run.</param>
public sealed record ReconcileDecision(
    VolumePlan? Plan, VolumeInput Input, VolumeObservation Seen, ReplicatedVolumeStatus Status, IReadOnlyList<SettledRequest> Settled)
{
    /// <summary>Nodes that need a finalizer, because the actions may leave data on them, or they hold a recorded copy.</summary>
    public IEnumerable<string> Nodes => (Plan?.Actions ?? [])
        .Where(a => a is not (VolumeAction.DeleteReplica or VolumeAction.FindReplica))
        .Select(ActionExecutor.NodeOf).OfType<string>().Union(NodesInService, StringComparer.Ordinal);

    /// <summary>The nodes of a volume that is in sync. `kubectl replace` removes their finalizers.</summary>
    private IEnumerable<string> NodesInService => Plan is { HasCompleteCopies: true } && Input.Record is { } record
        ? record.Candidates.Prepend(record.Primary)
        : [];

    /// <summary>The state as a log entry. A fixed text replaces messages that keep changing while the state lasts.</summary>
    public VolumeEvent StateEvent => Plan switch
    {
        null => new("RecordUnreadable", Seen.RecordFault!, IsWarning: true),
        { State: VolumeState.PrimarySuspect } => new(Plan.State.ToString(), "the primary may have failed"),
        { State: VolumeState.PrimaryLost } => new(Plan.State.ToString(), "the primary has failed, and no copy may take over"),
        { State: VolumeState.SecondaryLost } => new(Plan.State.ToString(), "no secondary is available"),
        { State: VolumeState.Syncing } => new(Plan.State.ToString(), "the secondary is being resynced"),
        { Fill: { } fill, HasCompleteCopies: true } => new(
            fill.Step == FillStep.Failed ? "FillFailed" : "Filling", fill.Message.Length > 0 ? fill.Message : "the volume is being filled"),
        _ => new(Plan.State.ToString(), Plan.Message),
    };

    public VolumeOutcome WithoutActions() => new(Plan, Status, Seen, [StateEvent], Settled, Worked: false, VolumePlanner.IdleRecheck);
}

/// <param name="Plan">Null: the record could not be read, and nothing was decided.</param>
/// <param name="Settled">Includes the requests that planning settled.</param>
/// <param name="Worked">Actions ran, and all succeeded. Reconcile again at once.</param>
/// <param name="RequeueAfter">Delay until the next reconcile, unless something changes earlier.</param>
public sealed record VolumeOutcome(
    VolumePlan? Plan, ReplicatedVolumeStatus Status, VolumeObservation Seen, IReadOnlyList<VolumeEvent> Events,
    IReadOnlyList<SettledRequest> Settled,
    bool Worked, TimeSpan RequeueAfter)
{
    /// <summary>Nodes that confirmed in this reconcile that they no longer hold a copy.</summary>
    public IReadOnlyList<string> Deleted { get; init; } = [];

    /// <summary>The change of <see cref="VolumePlan.Consumers"/> was written. No other action ran.</summary>
    public bool ChangedConsumers { get; init; }

    /// <summary>The deletion is complete. <see cref="VolumePlan.Deletion"/> lists the nodes that it skipped.</summary>
    public bool IsDeleted { get; init; }

    /// <summary>A failed assertion. No action has run. The events and the status report it.</summary>
    public Exception? Bug { get; init; }
}
