using Colo.Contracts;

namespace Colo.Control;

/// <summary>Adds up, for each secondary, the time that went into repeated attempts to resync it. A resync that runs adds nothing.</summary>
internal sealed class ResyncAttempts(TimeProvider time)
{
    /// <summary>After this time without an attempt, a node that has left the record may have been repaired.</summary>
    private static readonly TimeSpan Memory = TimeSpan.FromMinutes(10);

    private readonly KeyedTimer<string> attempts = new(time);

    /// <summary>Call this for each action that has run.</summary>
    public void Note(VolumeAction action)
    {
        if (action is VolumeAction.DeleteReplica { Record: { } record } delete && record.ReplicatesTo(delete.Node))
        {
            // A rebuilt copy gets the full time.
            attempts.Stop(delete.Node);
        }

        string? node = action switch
        {
            VolumeAction.PrepareSecondary { MustExist: false } or VolumeAction.StartSecondary => ActionExecutor.NodeOf(action),
            VolumeAction.AttachSecondary attach => attach.SecondaryNode,
            VolumeAction.StartPrimary start => start.SecondaryNode,
            _ => null,
        };
        if (node is not null)
        {
            attempts.Step(node, VolumeObserver.LongestRetryPause);
        }
    }

    public Dictionary<string, TimeSpan> Update(VolumeRecord? record, IReadOnlyList<ObservedReplica> replicas)
    {
        if (replicas.FirstOrDefault(r => r.Node == record?.NextSecondary) is { State: ReplicaState.Faulted } faulted)
        {
            // If it is still attached, no attempt is repeated.
            attempts.Step(faulted.Node, VolumeObserver.LongestRetryPause);
        }

        attempts.StopAll(node => record is not null
            && (record.ReplicatesTo(node) ? record.IsInSync(node) : node == record.Primary || attempts.Elapsed(node) > Memory));
        return attempts.Keys.ToDictionary(node => node, attempts.Sum, StringComparer.Ordinal);
    }
}
