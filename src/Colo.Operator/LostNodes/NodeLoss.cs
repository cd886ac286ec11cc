namespace Colo.Operator.LostNodes;

/// <summary>The last renewal of a kubelet's Lease, by this process's clock.</summary>
/// <param name="Version">The Lease's resource version.</param>
/// <param name="WasRenewed">False: this process has not seen a renewal, so the silence counts from when it first read the Lease.</param>
internal sealed record KubeletHeartbeat(string Version, TimeSpan LeaseDuration, TimeSpan SilentFor, bool WasRenewed);

/// <param name="AgentSilentFor">Time without a report or a renewal of the agent's Lease. Zero: reachable.</param>
/// <param name="Kubelet">Null: the node has no Lease.</param>
internal sealed record NodeHeartbeats(string Node, TimeSpan AgentSilentFor, KubeletHeartbeat? Kubelet)
{
    public bool HasAgent => AgentSilentFor == TimeSpan.Zero;

    /// <summary>A reachable primary of three copies serves without the one on this node. So another node has lost it too.</summary>
    public bool IsLostToPrimary { get; init; }

    /// <summary>See <see cref="MachineProbes"/>.</summary>
    public int UnansweredProbes { get; init; }
}

/// <summary>
/// Decides which nodes are lost. A wrong decision restarts pods but loses no data, because the record admits only one writer.
/// </summary>
internal static class NodeLoss
{
    /// <summary>The duration of an agent's Lease.</summary>
    private static readonly TimeSpan AgentTimeout = TimeSpan.FromSeconds(3);

    /// <summary>A machine that answers nothing is lost after this time. Its kubelet's next renewal may be due much later.</summary>
    private static readonly TimeSpan MachineTimeout = TimeSpan.FromSeconds(4);

    /// <summary>A single probe can fail because of a lost packet.</summary>
    private const int ProbesOfLoss = 2;

    /// <summary>A kubelet renews its Lease four times within its duration.</summary>
    private const int RenewalsPerLease = 4;

    /// <summary>Time for a late renewal.</summary>
    private static readonly TimeSpan KubeletMargin = TimeSpan.FromSeconds(3);

    /// <summary>Pods cannot use their volumes without the agent of their node. A restart or an upgrade of it ends sooner.</summary>
    private static readonly TimeSpan AgentRestartTimeout = TimeSpan.FromMinutes(2);

    /// <summary>Time for all agents to reconnect after an outage of the API server.</summary>
    private static readonly TimeSpan ReconnectTime = TimeSpan.FromSeconds(30);

    /// <param name="nodes">All nodes with an agent.</param>
    /// <param name="apiWorksFor">Time for which the renewals of agents have arrived without a gap.</param>
    public static IEnumerable<NodeHeartbeats> Lost(IReadOnlyCollection<NodeHeartbeats> nodes, TimeSpan apiWorksFor) =>
        Dead(nodes, apiWorksFor).Concat(WithoutAgent(nodes, apiWorksFor));

    /// <summary>True if a heartbeat shows that the node's pods can stay.</summary>
    public static bool IsBack(NodeHeartbeats node) =>
        node.HasAgent || (KubeletRenews(node) && node.AgentSilentFor < AgentRestartTimeout);

    public static bool KubeletRenews(NodeHeartbeats node) =>
        node.Kubelet is { WasRenewed: true } kubelet && kubelet.SilentFor < Timeout(node, kubelet);

    /// <summary>The agent is silent, and either the machine is too, or the kubelet has missed a renewal that it could have made.</summary>
    private static IEnumerable<NodeHeartbeats> Dead(IReadOnlyCollection<NodeHeartbeats> nodes, TimeSpan apiWorksFor)
    {
        NodeHeartbeats[] silent = [.. nodes.Where(n => n.AgentSilentFor >= AgentTimeout && (n.UnansweredProbes > 0 || !KubeletRenews(n)))];

        // If most nodes are silent, the control plane is probably the part that is cut off. A kubelet that renews disproves that,
        // and so does a primary that has lost the node.
        return silent.Where(n => silent.Length * 2 <= nodes.Count || n.IsLostToPrimary)
            .Where(n => n.Kubelet is { } kubelet && kubelet.SilentFor >= Timeout(n, kubelet) && apiWorksFor >= Timeout(n, kubelet));
    }

    /// <summary>The node lives, but its agent stays away. If most agents are away, the cause is not the node.</summary>
    private static IEnumerable<NodeHeartbeats> WithoutAgent(IReadOnlyCollection<NodeHeartbeats> nodes, TimeSpan apiWorksFor) =>
        apiWorksFor < ReconnectTime || nodes.Count(n => n.AgentSilentFor >= AgentTimeout) * 2 > nodes.Count
            ? []
            : nodes.Where(n => n.AgentSilentFor >= AgentRestartTimeout && KubeletRenews(n));

    private static TimeSpan Timeout(NodeHeartbeats node, KubeletHeartbeat kubelet) =>
        node.UnansweredProbes >= ProbesOfLoss && node.AgentSilentFor >= MachineTimeout
            ? MachineTimeout
            : (kubelet.LeaseDuration / RenewalsPerLease) + KubeletMargin;
}
