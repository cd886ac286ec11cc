using k8s.Models;

namespace Colo.Operator.Agents;

/// <summary>
/// An agent's Lease, used for discovery and as a heartbeat. Only changes count. Its times are never compared with the local clock.
/// </summary>
/// <param name="Renewal">Opaque; another value than before is one more sign of life.</param>
/// <param name="IsStopping">The agent is shutting down gracefully.</param>
public sealed record AgentLease(string Node, string GrpcAddress, string Version, string Renewal, bool IsStopping = false)
{
    /// <summary>
    /// Stands before the node's name. An admission policy lets an agent write only the Lease with the name of its own node, so that name
    /// says whose Lease it is, and the holder in it must agree. Otherwise an agent could hide the death of another node.
    /// </summary>
    public const string NamePrefix = "colo-agent-";

    public const string Label = "app.kubernetes.io/component=agent";
    public const string GrpcAnnotation = "colo.dev/grpc-address";
    public const string VersionAnnotation = "colo.dev/version";
    public const string StoppingAnnotation = "colo.dev/agent-stopping";

    /// <summary>Null: not an agent's, not complete yet, or one that speaks for another node.</summary>
    public static AgentLease? Read(V1ObjectMeta metadata, V1LeaseSpec? spec)
    {
        string? node = spec?.HolderIdentity;
        string? address = metadata.Annotations?.TryGetValue(GrpcAnnotation, out string? at) == true ? at : null;
        string version = metadata.Annotations?.TryGetValue(VersionAnnotation, out string? says) == true ? says : "";
        return string.IsNullOrEmpty(node) || string.IsNullOrEmpty(address) || metadata.Name != NamePrefix + node
            ? null
            : new(node, address, version, $"{spec!.RenewTime?.Ticks}/{spec.LeaseTransitions}",
                metadata.Annotations!.ContainsKey(StoppingAnnotation));
    }
}
