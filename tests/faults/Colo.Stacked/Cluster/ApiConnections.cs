using System.Text.RegularExpressions;
using Colo.Stacked.Logs;

namespace Colo.Stacked.Cluster;

/// <summary>Inspects the open connections of a node's pods to the API servers.</summary>
internal static partial class ApiConnections
{
    /// <returns>The pod and the API server of each connection.</returns>
    public static async Task<IReadOnlyList<(Pod Pod, Node Server)>> ListAsync(StackedCluster cluster)
    {
        List<(Pod, Node)> found = [];
        foreach (Node node in cluster.Nodes)
        {
            // The table also has connections of processes that were killed.
            HashSet<int> open = await SourcePortsAsync(node);
            string table = await node.RunAsync("conntrack", "--dump", $"--orig-dst={KubeProxy.ServiceAddress}");
            found.AddRange(table.Split('\n').Select(TrackedConnection.Parse).OfType<TrackedConnection>()
                .Where(connection => open.Contains(connection.Port))
                .Select(connection => (
                    connection.IsOperators ? node.Kubelet.Operator : node.Kubelet.Agent,
                    cluster.Nodes.Single(server => connection.Target.Address.Equals(server.Address)
                        || connection.Target.Equals(server.Proxy.Relay.Address)))));
        }

        return found;
    }

    private static async Task<HashSet<int>> SourcePortsAsync(Node node) =>
    [
        .. Socket().Matches(await node.RunAsync("ss", "-HOtnp", "state", "established", "dst", KubeProxy.ServiceAddress.ToString()))
            .Select(match => int.Parse(match.Groups["port"].Value)),
    ];

    [GeneratedRegex("""[\d\]]:(?<port>\d+) .*users:\(\("colo-""", RegexOptions.None, 1000)]
    private static partial Regex Socket();
}
