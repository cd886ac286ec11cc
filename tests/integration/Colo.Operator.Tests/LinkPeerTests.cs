using Colo.Contracts;
using Colo.Control;
using Colo.Operator.Nodes;
using k8s.Models;

namespace Colo.Operator.Tests;

public sealed class LinkPeerTests
{
    private static readonly V1Node[] Nodes = [Node("a", "10.0.0.1"), Node("b", "10.0.0.2"), Node("c", "10.0.0.3")];

    [Fact]
    public void An_agent_that_claims_the_address_of_another_node_loses_only_its_own_route() =>
        Peers(Agent("a", "10.0.0.1"), Agent("b", "10.0.0.2"), Agent("c", "10.0.0.1")).ShouldBe(["a 10.0.0.1", "b 10.0.0.2"]);

    [Fact]
    public void The_address_of_a_node_whose_agent_has_not_reported_goes_to_no_other() =>
        Peers(Agent("b", "10.0.0.2"), Agent("c", "10.0.0.1")).ShouldBe(["b 10.0.0.2"]);

    [Fact]
    public void An_address_that_no_Node_lists_gets_a_route_only_if_one_agent_claims_it() =>
        Peers(Agent("a", "10.1.0.1"), Agent("b", "10.1.0.2"), Agent("c", "10.1.0.2")).ShouldBe(["a 10.1.0.1"]);

    private static string[] Peers(params AgentNode[] agents) =>
        [.. NodeConfigurator.PeersOf(agents, Nodes).Select(peer => $"{peer.Node} {peer.Address}")];

    private static AgentNode Agent(string node, string address) => new(
        node, null, Answers: true, TimeSpan.Zero, null,
        new NodeStatus { ReplicationAddress = address + ":9541", LinkAddresses = { "10.10.0.1/24" } }, []);

    private static V1Node Node(string name, string address) => new()
    {
        Metadata = new() { Name = name },
        Status = new() { Addresses = [new() { Type = "Hostname", Address = name }, new() { Type = "InternalIP", Address = address }] },
    };
}
