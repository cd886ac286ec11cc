using Colo.Contracts;

namespace Colo.Control;

/// <summary>Adds up, for each target of a move, the time that went into repeated attempts. A copy that runs adds nothing.</summary>
internal sealed class MoveFailures(TimeProvider time)
{
    private static readonly TimeSpan Limit = TimeSpan.FromMinutes(1);

    /// <summary>After this time without an attempt, the node may have been repaired.</summary>
    private static readonly TimeSpan Memory = TimeSpan.FromMinutes(10);

    private readonly KeyedTimer<string> attempts = new(time);

    public void NoteAttempt(VolumePlan plan)
    {
        if (plan.Actions.OfType<VolumeAction.MoveSecondary>().FirstOrDefault(move => move.Step != MoveStep.End) is { } attempt)
        {
            attempts.Step(attempt.PeerNode, VolumeObserver.LongestRetryPause);
        }
    }

    /// <summary>Returns the nodes to which the move keeps failing.</summary>
    public string[] Update(VolumeRecord? record, IReadOnlyList<ObservedReplica> replicas)
    {
        if (replicas.FirstOrDefault(r => r.Node == record?.NextSecondary) is { State: ReplicaState.Faulted } faulted)
        {
            // If it is still attached, no attempt is repeated.
            attempts.Step(faulted.Node, VolumeObserver.LongestRetryPause);
        }

        attempts.StopAll(node => node == record?.Secondary || (node != record?.NextSecondary && attempts.Elapsed(node) > Memory));
        return [.. attempts.Keys.Where(node => attempts.Sum(node) >= Limit)];
    }
}
