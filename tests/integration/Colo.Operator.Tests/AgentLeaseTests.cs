using Colo.Operator.Cluster;
using k8s.Models;

namespace Colo.Operator.Tests;

/// <summary>
/// An admission policy ties the name of a Lease to the node of the agent that writes it. So only the name says whose Lease it is.
/// </summary>
public sealed class AgentLeaseTests
{
    [Theory]
    [InlineData("colo-agent-node-a", "node-a", "node-a")]
    [InlineData("colo-agent-node-b", "node-a", null)]
    [InlineData("colo-agent-node-a", "NODE-A", null)]
    [InlineData("colo-operator", "node-a", null)]
    public void A_Lease_that_speaks_for_another_node_is_ignored(string name, string holder, string? node)
    {
        V1ObjectMeta metadata =
            new() { Name = name, Annotations = new Dictionary<string, string> { [AgentLease.GrpcAnnotation] = "10.0.0.1:9540" } };
        (AgentLease.Read(metadata, new V1LeaseSpec { HolderIdentity = holder }) is { } lease ? lease.Node : null).ShouldBe(node);
    }
}
