namespace Colo.Contracts;

public sealed partial class NodeStatus
{
    /// <summary>The volumes that one node uses or requests. The agent opens no more, and the operator rejects a report with more.</summary>
    public const int MaxFronts = 256;
}
