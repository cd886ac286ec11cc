using k8s.Models;

namespace Colo.Operator.Cluster;

/// <summary>
/// An agent's Lease, used for discovery and as a heartbeat. Only changes count. Its times are never compared with the local clock.
/// </summary>
/// <param name="Renewal">An opaque value. Each change counts as a heartbeat.</param>
public sealed record AgentLease(string Node, string GrpcAddress, string Renewal, bool IsStopping = false)
{
    /// <summary>
    /// The node's name follows this prefix. An admission policy lets an agent write only the Lease named after its node. So the name
    /// identifies the owner, and the holder must match. Otherwise an agent could hide the failure of another node.
    /// </summary>
    public const string NamePrefix = "colo-agent-";

    public const string Label = "app.kubernetes.io/component=agent";

    /// <summary>Annotation on an agent's Lease. The address at which the operator calls the agent.</summary>
    public const string GrpcAnnotation = "colo.dev/grpc-address";

    /// <summary>Annotation on an agent's Lease. The agent's version.</summary>
    public const string VersionAnnotation = "colo.dev/version";

    /// <summary>Annotation on an agent's Lease. It is <c>true</c> while the agent shuts down.</summary>
    public const string StoppingAnnotation = "colo.dev/agent-stopping";

    /// <summary>Null if the Lease is not an agent's, is incomplete, or names another node as its holder.</summary>
    public static AgentLease? Read(V1ObjectMeta metadata, V1LeaseSpec? spec)
    {
        string? node = spec?.HolderIdentity;
        string? address = metadata.Annotation(GrpcAnnotation);
        return string.IsNullOrEmpty(node) || string.IsNullOrEmpty(address) || metadata.Name != NamePrefix + node
            ? null
            : new(node, address, $"{spec!.RenewTime?.Ticks}/{spec.LeaseTransitions}",
                metadata.Annotations!.ContainsKey(StoppingAnnotation));
    }
}
