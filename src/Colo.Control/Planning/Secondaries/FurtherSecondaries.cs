using Colo.Contracts;

namespace Colo.Control;

/// <summary>A step that concerns the secondaries after the first, or their number. The volume keeps its state meanwhile.</summary>
internal sealed record CopyStep(string Message, params VolumeAction[] Actions)
{
    /// <summary>The reason of the condition FullyReplicated, if a wanted copy cannot be created.</summary>
    public string? Shortfall { get; init; }
}

/// <summary>Brings the secondaries after the first in sync and keeps them so. The primary records their states.</summary>
internal static class FurtherSecondaries
{
    /// <summary>The plan's own actions come first. A guest that is frozen for a checkpoint must not wait for another copy.</summary>
    public static VolumePlan AddTo(VolumePlan plan, VolumeInput input, VolumeRecord record, ObservedReplica primary, CopyStep? change)
    {
        // A copy that keeps failing must not hold up another one.
        IEnumerable<CopyStep?> upkeep = record.OtherSecondaries.OrderBy(copy => input.FailingFor(copy.Node))
            .Select(copy => Maintain(input, record, primary, input.Observed(copy.Node)));
        CopyStep[] steps = [.. new[] { DetachFormer(record, primary), change }.Concat(upkeep).OfType<CopyStep>()];
        if (steps.Length == 0)
        {
            return plan;
        }

        VolumeAction[] further = change?.Actions is [_, ..] first ? first : [.. steps.SelectMany(step => step.Actions)];
        bool freezes = input.Spec.Checkpoint.Quiesce != QuiesceMode.None && plan.Actions.Any(action => action is VolumeAction.Checkpoint);

        // A former copy is kept until its successor is in sync.
        bool keepsFormer = plan.IsInSync
            && (further.Length > 0 || record.NextSecondary.Length > 0 || record.Secondaries.Any(c => c.State == SecondaryState.Syncing));
        VolumeAction[] own = [.. plan.Actions.Where(action => !keepsFormer || action is not VolumeAction.DeleteReplica)];
        return plan with
        {
            Message = string.Join(". ", steps.Select(step => step.Message).Prepend(plan.Message)),
            Actions = freezes || own.Any(action => action is VolumeAction.ReplaceRecord) ? own
                : further is [VolumeAction.ReplaceRecord, ..] ? further
                : [.. own, .. further],
            Shortfall = steps.Select(step => step.Shortfall).FirstOrDefault(reason => reason is not null),
        };
    }

    /// <summary>The primary takes a further peer only in this state.</summary>
    public static bool MayAttach(VolumeRecord record, ObservedReplica primary) => record.SecondaryState == SecondaryState.InSync
        && primary is { State: ReplicaState.Running, Connected: true, ResyncRatio: null, Suspended: false, RecoversWrites: false };

    /// <summary>An agent of the previous release knows only one secondary. As a primary, it would leave the others InSync.</summary>
    public static CopyStep? AwaitUpgrade(VolumeInput input, VolumeRecord record, string subject) =>
        record.Secondaries.Select(copy => copy.Node).Prepend(record.Primary).FirstOrDefault(n => input.Observed(n).IsAgentOutdated)
            is { } outdated
            ? new($"{subject} waits until the agent on {outdated} is upgraded") { Shortfall = ConditionReason.AgentOutdated }
            : null;

    /// <summary>Null if the copy is available and open.</summary>
    public static string? FaultOf(ObservedReplica copy) => copy switch
    {
        { Answers: false } => copy.Silence,
        { State: ReplicaState.Faulted } => $"{copy.Node}'s replica is faulted: {copy.Error}",
        { PoolFailingFor: not null } => $"the pool of {copy.Node} fails its probe ({copy.PoolFault})",
        _ => null,
    };

    private static CopyStep? DetachFormer(VolumeRecord record, ObservedReplica primary) =>
        !primary.IsAgentOutdated && primary.Peers.FirstOrDefault(p => p is { Connected: true, Node.Length: > 0 } && !record.Names(p.Node))
            is { Node: var node }
            ? new($"{primary.Node} detaches {node}, which is no longer a secondary", Detach(record, node))
            : null;

    private static CopyStep? Maintain(VolumeInput input, VolumeRecord record, ObservedReplica primary, ObservedReplica copy)
    {
        (PeerReport? peer, SecondaryState state) = (primary.PeerOf(copy.Node), record.StateOf(copy.Node));
        bool mayAttach = MayAttach(record, primary) && !primary.IsAgentOutdated;
        if (peer is { Connected: true } && copy.Answers && copy.PoolFailingFor >= input.Spec.Failover.HeartbeatTimeout.Value)
        {
            // It still acknowledges writes. Only a flush would show that it has lost some.
            return new(FaultOf(copy)!, mayAttach ? [Detach(record, copy.Node)] : []);
        }

        if (!copy.IsAvailable)
        {
            return new(FaultOf(copy)!);
        }

        // The record was rebuilt or edited, or the primary has not given up a copy that was stopped. A new attach settles the state.
        bool isMisrecorded = peer is { Connected: true } ? peer.Complete && state == SecondaryState.Stale : state == SecondaryState.InSync;
        if (isMisrecorded)
        {
            return new($"{copy.Node} needs a resync", mayAttach && !copy.IsStopping ? [Detach(record, copy.Node)] : []);
        }

        VolumeAction prepare =
            new VolumeAction.PrepareSecondary(copy.Node, record.Term, primary.Node, MustExist: state == SecondaryState.InSync);
        if (state == SecondaryState.InSync)
        {
            return mayAttach && Maintenance.HasOutdatedSettings(input.Spec, copy) ? new($"{copy.Node} gets new settings", prepare) : null;
        }

        if (peer is { Connected: true })
        {
            return new($"{copy.Node} is being resynced{(peer.Resync?.Obstacle is { Length: > 0 } obstacle ? $". {obstacle}" : "")}");
        }

        string message = (FaultOf(copy) ?? $"{copy.Node} is not attached yet")
            + (peer?.AttachFailure is { Length: > 0 } failure ? $". Last error: {failure}" : "");
        return AwaitUpgrade(input, record, $"The copy on {copy.Node}")
            ?? (!mayAttach ? new($"{copy.Node} follows when {record.Secondary} is in sync")
                : new(
                    message, prepare, new VolumeAction.StartSecondary(copy.Node, record.Term),
                    new VolumeAction.AttachSecondary(primary.Node, record.Term, copy.Node)));
    }

    private static VolumeAction.DetachSecondary Detach(VolumeRecord record, string node) => new(record.Primary, record.Term, node);
}
