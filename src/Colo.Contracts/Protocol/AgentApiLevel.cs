namespace Colo.Contracts;

/// <summary>
/// The protocol version in NodeStatus.api_level. It is the only way to recognize an agent of the previous release. A control plane works
/// with agents of the current level and the one before.
/// </summary>
public static class AgentApiLevel
{
    /// <summary>
    /// Level 3 added further secondaries, checksums, saved blocks, the definitions of VMs in snapshots, and fetches of damaged snapshots.
    /// </summary>
    public const int Current = 3;
}
