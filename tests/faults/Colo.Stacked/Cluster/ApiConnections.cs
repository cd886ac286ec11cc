using System.Text.RegularExpressions;
using Colo.Stacked.Logs;
using Colo.Testing;

namespace Colo.Stacked.Cluster;

/// <summary>Inspects and moves the open connections of a node's pods to the API servers.</summary>
internal static partial class ApiConnections
{
    /// <summary>Another connection may happen to send more than that of the Lease.</summary>
    private const int MoveAttempts = 3;

    /// <returns>The pod and the API server of each connection.</returns>
    public static async Task<IReadOnlyList<(Pod Pod, Node Server)>> ListAsync(StackedCluster cluster)
    {
        List<(Pod, Node)> found = [];
        foreach (Node node in cluster.Nodes)
        {
            // The table also has connections of processes that were killed.
            Dictionary<int, long> open = await BytesSentAsync(node, "colo-");
            string table = await node.RunAsync("conntrack", "--dump", $"--orig-dst={KubeProxy.ServiceAddress}");
            found.AddRange(table.Split('\n').Select(TrackedConnection.Parse).OfType<TrackedConnection>()
                .Where(connection => open.ContainsKey(connection.Port))
                .Select(connection => (
                    connection.IsOperators ? node.Kubelet.Operator : node.Kubelet.Agent,
                    cluster.Nodes.Single(server => connection.Target.Address.Equals(server.Address)
                        || connection.Target.Equals(server.Proxy.Relay.Address)))));
        }

        return found;
    }

    /// <summary>
    /// Closes the connection on which an idle leader renews its Lease, which is the one that sends most. The caller has pinned new
    /// connections to <paramref name="server"/>.
    /// </summary>
    public static async Task MoveLeaseAsync(StackedCluster cluster, Node leader, Node server)
    {
        for (int attempt = 0; attempt < MoveAttempts; attempt++)
        {
            Dictionary<int, long> before = await BytesSentAsync(leader, "colo-operator");
            await cluster.WaitForLeaderAsync(DateTime.UtcNow);
            int port = (await BytesSentAsync(leader, "colo-operator")).MaxBy(now => now.Value - before.GetValueOrDefault(now.Key)).Key;
            await leader.RunAsync("ss", "--kill", "--tcp", $"dst {KubeProxy.ServiceAddress} sport = :{port}");

            LogExcerpt since = cluster.Log.BeginExcerpt();
            await Eventually.TrueAsync(() => Renewals(since).Any(), "the leader renews its Lease again");
            if (Renewals(since).Last().Server == server.Number)
            {
                return;
            }
        }

        throw new InvalidOperationException($"the Lease's connection did not move to {server}");

        IEnumerable<AuditEvent> Renewals(LogExcerpt since) =>
            since.AuditEvents().Where(e => e is { Resource: "leases", Verb: "update" } && e.Pod == leader.Kubelet.Operator.Name);
    }

    /// <returns>The bytes sent by each connection of the programs with this prefix, by source port.</returns>
    private static async Task<Dictionary<int, long>> BytesSentAsync(Node node, string program) =>
        Socket().Matches(await node.RunAsync("ss", "-HOtnpi", "state", "established", "dst", KubeProxy.ServiceAddress.ToString()))
            .Where(match => match.Groups["program"].Value.StartsWith(program, StringComparison.Ordinal))
            .ToDictionary(match => int.Parse(match.Groups["port"].Value), match => long.Parse(match.Groups["sent"].Value));

    [GeneratedRegex("""[\d\]]:(?<port>\d+) .*users:\(\("(?<program>[^"]+)".* bytes_sent:(?<sent>\d+)""", RegexOptions.None, 1000)]
    private static partial Regex Socket();
}
