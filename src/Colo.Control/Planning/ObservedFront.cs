using Colo.Contracts;

namespace Colo.Control;

/// <summary>A node that uses or requests a volume. Its agent's report is not trusted.</summary>
/// <param name="SilentFor">As in <see cref="ObservedReplica"/>. Zero: reachable.</param>
/// <param name="Access">Null: the agent is unreachable, or reports no front of this volume.</param>
/// <param name="Token">0: the front has no grant yet.</param>
public sealed record ObservedFront(string Node, TimeSpan SilentFor, ConsumerAccess? Access = null, long Token = 0)
{
    public bool Answers => SilentFor == TimeSpan.Zero;

    /// <summary>Time for which the agent has been unreachable while its node had no pod. Renewals of its Lease do not reset it.</summary>
    public TimeSpan UnusedFor { get; init; }

    /// <summary>A front reports its token only after it has read the grant from the record.</summary>
    internal bool Uses(VolumeConsumer grant) => Access == grant.Access && (Token == 0 || Token == grant.Token);
}

/// <summary>The result of a search for a pod on one node that uses the volume's claim.</summary>
/// <param name="HasPod">Null: the check failed.</param>
/// <param name="Reason">Why there is no such pod, or why the check failed.</param>
public sealed record PodCheck(bool? HasPod, string Reason = "")
{
    public static readonly PodCheck Found = new(true);

    /// <summary>The node has no such pod, and its kubelet is lost. Nothing on that node will unmount the volume.</summary>
    public bool IsAbandoned { get; init; }
}
