namespace Colo.Contracts;

/// <summary>The protocol version in NodeStatus.api_level. Upgrade the control plane first, because it supports older agents.</summary>
public static class AgentApiLevel
{
    /// <summary>Level 2 added heartbeats in Watch and records in Kubernetes.</summary>
    public const int Current = 2;
}
