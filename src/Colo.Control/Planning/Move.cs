using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// The next step in moving a secondary. The primary builds the new copy as a further peer, and one change of the record
/// swaps it in. The volume keeps its state meanwhile. A secondary that is lost gets a <see cref="Replacement"/>.
/// </summary>
internal sealed record Move(string Message, params VolumeAction[] Actions)
{
    /// <summary>Null if the secondary must be detached first, because it is lost.</summary>
    public static Move? Begin(VolumeInput input, VolumeRecord record, string target, string reason)
    {
        if (IsSecondaryLost(input, record))
        {
            return null;
        }

        string message = $"The secondary moves to {target}, because {reason}";
        return !IsReplicating(record, input.Replica(record.Primary)!) ? new($"{message}. That begins when {record.Secondary} is in sync")
            : Replacement.Leftovers(input, record).FirstOrDefault(copy => copy.Node == target) is { } former ? new(message, former)
            : new(message, new VolumeAction.ReplaceRecord(record, record with { NextSecondary = target }, message));
    }

    /// <summary>Null if no move has begun. Call this only while the primary serves under the record's term.</summary>
    public static Move? Continue(VolumeInput input, VolumeRecord record, ObservedReplica primary)
    {
        string target = record.NextSecondary;
        if (primary.Move is { } attached && attached.Node != target)
        {
            return new($"{primary.Node} ends the move to {attached.Node}", Step(record, MoveStep.End, record.Secondary));
        }

        if (target.Length == 0)
        {
            return null;
        }

        ObservedReplica next = input.Replica(target) ?? new(target, TimeSpan.MaxValue);
        if (ReasonToCancel(input, record, primary, next) is { } reason)
        {
            string cancelled = $"The move to {target} is cancelled, because {reason}";
            return new(cancelled, new VolumeAction.ReplaceRecord(record, record with { NextSecondary = "" }, cancelled));
        }

        string message = $"The secondary moves to {target}";
        return IsReplicating(record, primary)
            ? Advance(input, record, primary, next, message)
            : new($"{message} when {record.Secondary} is in sync");
    }

    /// <summary>The plan's own actions come first. A guest that is frozen for a checkpoint must not wait for a move.</summary>
    public VolumePlan AddTo(VolumePlan plan, ReplicatedVolumeSpec spec)
    {
        bool freezes = spec.Checkpoint.Quiesce != QuiesceMode.None && plan.Actions.Any(action => action is VolumeAction.Checkpoint);

        // The primary may still be forwarding to a copy that the record no longer names.
        IEnumerable<VolumeAction> own = plan.Actions.Where(action => !plan.IsInSync || action is not VolumeAction.DeleteReplica);
        return plan with
        {
            Message = $"{plan.Message}. {Message}",
            Actions = freezes ? [.. own] : Actions is [VolumeAction.ReplaceRecord] ? Actions : [.. own, .. Actions],
        };
    }

    private static Move Advance(VolumeInput input, VolumeRecord record, ObservedReplica primary, ObservedReplica next, string message) =>
        primary.Move switch
        {
            null when !next.IsAvailable => new($"{message} when that node is available again"),
            null => new(
                message,
                new VolumeAction.PrepareSecondary(next.Node, record.Term, primary.Node),
                new VolumeAction.StartSecondary(next.Node, record.Term),
                Step(record, MoveStep.Copy, next.Node)),
            { Progress.Obstacle: { Length: > 0 } obstacle } => new($"{message}. {obstacle}"),
            { State: not (MoveState.Copied or MoveState.Bound) } => new(message),
            _ when ReasonToWait(input, record, next) is { } reason => new($"{message}. The copy is complete, but {reason}"),
            { State: MoveState.Bound } when next.IsReplicating => new(message, Swap(record, next.Node)),
            _ => new(message, Step(record, MoveStep.Bind, next.Node)),
        };

    /// <summary>
    /// The report may be older than the record. The call proves that the copy is bound now. The primary must change the record before it
    /// acknowledges a write without that copy, and the swap then fails.
    /// </summary>
    private static VolumeAction[] Swap(VolumeRecord record, string target) =>
    [
        Step(record, MoveStep.Bind, target),
        new VolumeAction.ReplaceRecord(record, record with { Secondary = target, NextSecondary = "" }, $"The secondary is on {target} now"),
        Step(record, MoveStep.End, target),
    ];

    private static string? ReasonToWait(VolumeInput input, VolumeRecord record, ObservedReplica next) => next switch
    {
        { Answers: false } => next.Silence,
        { IsUsable: false } => $"{next.Node} could not take over: {next.Error ?? next.PoolFault}",
        { LacksCheckpoint: true } when input.Spec.EffectiveRecoveryPoint == RecoveryPoint.LastCheckpoint =>
            $"{next.Node} has no checkpoint. Check the space for its buffer",
        _ when input.Facts(record.Secondary) is { Excluded: false } && input.Group?.StandbyNode != record.Secondary
            && input.Replica(record.Secondary)?.SinceGuest < Replacement.GoneGrace => $"a guest on {record.Secondary} would lose its disk",
        _ when input.NodeHeldByVm == record.Secondary => $"the VM {input.Vm} must migrate off {record.Secondary} first",
        _ when input.Group?.LastToLeave(input.Metadata.Name, record.Secondary, next.Node) is { } other =>
            $"{other.Name}, another disk of the VM, cannot leave {record.Secondary} yet",
        _ => null,
    };

    private static string? ReasonToCancel(VolumeInput input, VolumeRecord record, ObservedReplica primary, ObservedReplica next)
    {
        ObservedReplica? secondary = input.Replica(record.Secondary);
        bool isWanted = Replacement.Due(input, record, primary, secondary) is not null || Gathering.Of(input, record) is not null;
        TimeSpan?[] outages = [next.PoolFailingFor, next.SilentFor, input.Stalls.NextUnreachable];
        return next switch
        {
            _ when !isWanted || input.WantsSingleCopy || record.Names(next.Node) => "it is no longer needed",
            _ when input.Facts(next.Node) is not { Excluded: false, Schedulable: true, IsRemoved: false } => "that node takes no copies",

            // A cancelled move releases a drain. So it outlasts the restart of any of its three agents.
            { IsAvailable: false } when outages.Max() >= Replacement.GoneGrace => "that node is unavailable",
            _ when IsSecondaryLost(input, record) => $"the copy on {record.Secondary} is lost",
            _ when (primary.Move is null || !next.IsUsable) && Replacement.GivesUpTarget(input, record) => "the copy keeps failing",
            _ => null,
        };
    }

    /// <summary>A secondary that catches up after a switchover or a restart is in sync much sooner than a new copy.</summary>
    private static bool IsSecondaryLost(VolumeInput input, VolumeRecord record)
    {
        if (input.Replica(record.Secondary) is not { } secondary)
        {
            return record.SecondaryState != SecondaryState.InSync;
        }

        TimeSpan unfilled = Replacement.IsAttached(input.Replica(record.Primary)!) ? TimeSpan.Zero : input.Stalls.SecondaryUnfilled;
        TimeSpan?[] outages = [secondary.PoolFailingFor, secondary.SilentFor, input.Stalls.SecondaryUnreachable, unfilled];
        return record.SecondaryState != SecondaryState.InSync
            && (outages.Max() >= Replacement.GoneGrace || FillRecovery.GivesUpSecondary(input, record, secondary));
    }

    private static bool IsReplicating(VolumeRecord record, ObservedReplica primary) =>
        record.SecondaryState == SecondaryState.InSync && primary is { State: ReplicaState.Running, Connected: true, ResyncRatio: null };

    private static VolumeAction.MoveSecondary Step(VolumeRecord record, MoveStep step, string peer) =>
        new(record.Primary, record.Term, step, peer);
}
