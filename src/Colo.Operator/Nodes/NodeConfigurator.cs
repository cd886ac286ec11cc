using System.Collections.Concurrent;
using System.Net;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Grpc.Core;
using k8s.Models;

namespace Colo.Operator.Nodes;

/// <summary>Sends each agent its <see cref="NodeSettings"/>, and keeps its answer.</summary>
internal sealed class NodeConfigurator(ClusterWatch cluster, ClusterAddresses addresses, OperatorOptions options, TimeProvider time)
    : IControllerSource, IReconciler
{
    /// <summary>
    /// Annotation on a Node. It replaces the chart's value replicationNetwork for this node. Set it to <c>none</c> for the usual network.
    /// </summary>
    public const string NetworkAnnotation = "colo.dev/replication-network";

    private const int Workers = 8;

    /// <summary>A longer value is invalid anyway.</summary>
    private const int MaxChoiceLength = 400;

    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(3);

    private readonly ConcurrentDictionary<string, NodeNetwork> networks = new(StringComparer.Ordinal);

    /// <summary>By node, the cluster's networks that its agent process has received.</summary>
    private readonly ConcurrentDictionary<string, (string Instance, ClusterNetworks? Networks)> sent = new(StringComparer.Ordinal);

    public IEnumerable<ControllerDefinition> DefineControllers() =>
    [
        new("nodesettings", this)
        {
            Workers = Workers,
            Watches =
            [
                KeySources.Running(addresses.RunAsync),
                KeySources.Every(Interval, time, () => cluster.Agents.Nodes.Select(node => new ObjectKey("", node))),
            ],
            Synced = cluster.Heard,
        },
    ];

    /// <summary>The last answer of the node's agent. Null if it has no replication network, or has not answered yet.</summary>
    public NodeNetwork? NetworkOf(string node) => ChoiceOf(node).Length > 0 ? networks.GetValueOrDefault(node) : null;

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        AgentNode agent = cluster.Agents.Describe(key.Name);
        NodeSettings settings = new()
        {
            IsWithoutStorage = cluster.Node(key.Name) is { } node && !cluster.IsStorageNode(node.Value),
            ReplicationNetwork = ChoiceOf(key.Name),
            Cluster = addresses.Current(),
        };
        if (agent is { Answers: true, Status: { } status } && IsDue(key.Name, status, settings))
        {
            settings.Peers.AddRange(settings.ReplicationNetwork.Length > 0 ? Peers().Where(peer => peer.Node != key.Name) : []);
            if (await TryConfigureAsync(key.Name, settings, token) is { } report)
            {
                networks[key.Name] = Describe(settings, status, report);
                sent[key.Name] = (status.Instance, settings.Cluster);
            }
        }

        return ReconcileResult.Done;
    }

    /// <summary>
    /// If Nodes list an address, only the claims of their agents count. An address that two agents still claim gets no route. So an agent
    /// can neither draw the packets for another node to itself, nor take that node's route away.
    /// </summary>
    internal static IEnumerable<LinkPeer> PeersOf(IEnumerable<AgentNode> agents, IEnumerable<V1Node> nodes)
    {
        ILookup<IPAddress?, string> owners = nodes
            .SelectMany(node => node.Status?.Addresses ?? [], (node, listed) => (Node: node.Name(), listed.Address))
            .ToLookup(pair => IPAddress.TryParse(pair.Address, out IPAddress? address) ? address : null, pair => pair.Node);
        return
            from agent in agents
            let address = ClaimOf(agent)
            where address is not null && (!owners.Contains(address) || owners[address].Contains(agent.Node, StringComparer.Ordinal))
            group agent by address into claims
            where claims.Take(2).Count() == 1
            let only = claims.Single()
            where AddressesOf(only.Status!).Length > 0
            select new LinkPeer
            {
                Node = only.Node,
                Address = claims.Key!.ToString(),
                LinkAddresses = { AddressesOf(only.Status!) },
                IsOffline = !only.Answers,
            };
    }

    /// <summary>An agent with the default settings is called only if it lacks the cluster's networks.</summary>
    private bool IsDue(string node, NodeStatus status, NodeSettings settings) =>
        status.IsConfigured || settings.IsWithoutStorage || settings.ReplicationNetwork.Length > 0
        || (settings.Cluster is not null && !sent.GetValueOrDefault(node).Equals((status.Instance, settings.Cluster)));

    private string ChoiceOf(string node) =>
        (cluster.Node(node)?.Value.GetAnnotation(NetworkAnnotation)?.Trim() is { Length: > 0 } own ? own : options.ReplicationNetwork)
        is not NetworkChoice.None and var choice ? Printable.Of(choice, MaxChoiceLength) : "";

    private IEnumerable<LinkPeer> Peers() =>
        PeersOf(cluster.Agents.Nodes.Select(cluster.Agents.Describe), cluster.Nodes.Select(n => n.Value));

    private async Task<NetworkReport?> TryConfigureAsync(string node, NodeSettings settings, CancellationToken token)
    {
        try
        {
            return await cluster.Agents.Client(node).Setup.ConfigureAsync(
                settings, deadline: (time.GetUtcNow() + Interval).UtcDateTime, cancellationToken: token);
        }
        catch (Exception e) when (e is RpcException or ObjectDisposedException)
        {
            // The agent keeps its settings, and the next round retries.
            return null;
        }
    }

    /// <summary>Agents are not trusted, so only a report about a known peer counts.</summary>
    private static NodeNetwork Describe(NodeSettings settings, NodeStatus status, NetworkReport report) => new(
        settings.ReplicationNetwork,
        AddressesOf(status),
        [
            .. report.Links.IntersectBy(settings.Peers.Select(peer => peer.Node), link => link.Node, StringComparer.Ordinal)
                .OrderBy(link => link.Node, StringComparer.Ordinal)
                .Select(link => new NodeLink(
                    link.Node, Printable.Of(link.Interface, NetworkChoice.MaxInterfaceLength), link.Mtu,
                    Enum.IsDefined(link.State) ? link.State : LinkState.Testing)),
        ],
        report.Fault.Length > 0 ? Printable.Of(report.Fault, VolumeStatus.MaxTextLength) : null);

    private static IPAddress? ClaimOf(AgentNode agent) =>
        IPEndPoint.TryParse(agent.Status?.ReplicationAddress ?? "", out IPEndPoint? at) ? at.Address : null;

    private static string[] AddressesOf(NodeStatus status) =>
        [.. status.LinkAddresses.Take(NetworkChoice.MaxAddresses).Select(text => LinkAddress.Parse(text)?.ToString()).OfType<string>()];
}
