namespace Colo.Contracts;

public sealed partial class NodeStatus
{
    /// <summary>The volumes that one node uses or requests. The agent opens no more, and the operator rejects a report with more.</summary>
    public const int MaxFronts = 256;

    /// <summary>The agent is of an earlier release. See <see cref="AgentApiLevel"/>.</summary>
    public bool IsOutdated => ApiLevel < AgentApiLevel.Current;
}
