using Colo.Contracts;

namespace Colo.Control;

public enum NodeDeletionState
{
    Reachable,

    Waiting,

    /// <summary>The node or its pool was down for the whole grace period. The deletion continues and leaves the files.</summary>
    GivenUp,
}

public sealed record NodeDeletion(string Node, NodeDeletionState State);

/// <summary>A deletion is complete when all actions succeeded and no node is Waiting.</summary>
public sealed record DeletionProgress(IReadOnlyList<NodeDeletion> Nodes)
{
    public IEnumerable<string> Waiting => In(NodeDeletionState.Waiting);

    public IEnumerable<string> GivenUp => In(NodeDeletionState.GivenUp);

    private IEnumerable<string> In(NodeDeletionState state) => Nodes.Where(n => n.State == state).Select(n => n.Node);
}

/// <summary>Deletes the replicas first and the record last, so that a remaining replica can still be identified.</summary>
internal static class Deletion
{
    public static VolumePlan Plan(VolumeInput input)
    {
        // A stranger could fail its call for ever.
        ObservedReplica[] nodes = [.. input.Nodes.Where(n => !ReportTrust.IsStranger(input, n.Node))];
        DeletionProgress progress = new([.. nodes.Select(n => new NodeDeletion(n.Node, StateOf(n, input.DeadNodeGrace)))]);
        List<VolumeAction> actions =
        [
            .. nodes.Where(n => StateOf(n, input.DeadNodeGrace) == NodeDeletionState.Reachable)
                .Select(n => new VolumeAction.DeleteReplica(n.Node, Math.Max(input.Record?.Term ?? 1, n.Term), Record: null)),
        ];
        if (input.Record is not null && !progress.Waiting.Any())
        {
            actions.Add(new VolumeAction.DeleteRecord());
        }

        return new VolumePlan(VolumeState.Deleting, actions, Text(progress, actions.Count), VolumePlanner.BusyRecheck)
        {
            Phase = VolumePhase.Deleting,
            Deletion = progress,
        };
    }

    private static NodeDeletionState StateOf(ObservedReplica node, TimeSpan? grace) =>
        DownFor(node) >= grace ? NodeDeletionState.GivenUp
        : node.Answers ? NodeDeletionState.Reachable
        : NodeDeletionState.Waiting;

    /// <summary>A replica that the agent reports is never skipped, because it may still serve.</summary>
    private static TimeSpan? DownFor(ObservedReplica node) =>
        !node.Answers ? node.SilentFor : node.State == ReplicaState.Absent ? node.PoolFailingFor : null;

    private static string Text(DeletionProgress progress, int actions)
    {
        string waiting = progress.Waiting.Any() ? $"{string.Join(", ", progress.Waiting)} still holds a replica"
            : actions > 0 ? "being deleted"
            : "nothing is left";
        return progress.GivenUp.Any() ? $"{waiting}. Skipped {string.Join(", ", progress.GivenUp)}, whose files are not deleted" : waiting;
    }
}
