using System.Net;
using Colo.Stacked.Logs;

namespace Colo.Stacked.Cluster;

/// <summary>
/// Emulates the `kubernetes` Service on one node. Each new connection goes to a random endpoint. The API servers maintain the endpoints
/// themselves, so a dead one stays listed for as long as in a real cluster. Existing connections never move.
/// </summary>
internal sealed class KubeProxy(Node node, ApiRelay relay, RunLog log)
{
    /// <summary>The connection tracking mark of an operator's connections.</summary>
    public const int OperatorMark = 1;

    private const string Slice = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes?resourceVersion=0";
    private static readonly TimeSpan SyncInterval = TimeSpan.FromMilliseconds(500);

    private readonly SemaphoreSlim changing = new(1);
    private (Node Operator, Node Agent)? pinned;
    private bool usesRelays;

    public static IPAddress ServiceAddress { get; } = IPAddress.Parse("10.96.0.1");

    /// <summary>The relay in front of this node's API server.</summary>
    public ApiRelay Relay => relay;

    public IReadOnlyList<Node> Endpoints { get; private set; } = [];

    public async Task InstallAsync()
    {
        await node.RunAsync("ip", "route", "add", ServiceAddress.ToString(), "dev", "eth0");
        await node.RunAsync(
            "nft",
            $$"""
            table ip proxy {
              chain service { }
              chain output { type nat hook output priority -100; ip daddr {{ServiceAddress}} tcp dport 443 jump service; }
            }
            """);
        new NodeProcess(node, "connections", log).EnsureStarted(
            ["stdbuf", "-oL", "conntrack", "--event", "--event-mask=NEW", "--output=timestamp", $"--orig-dst={ServiceAddress}"]);
    }

    /// <summary>Follows the endpoints through the node's own API server, as on k3s and Talos.</summary>
    public async Task SyncAsync(IReadOnlyList<Node> nodes)
    {
        using PeriodicTimer timer = new(SyncInterval);
        while (await timer.WaitForNextTickAsync())
        {
            if (node.IsUp && await node.Api.TrySendAsync(HttpMethod.Get, Slice) is { IsSuccess: true } slice)
            {
                List<string?> addresses = [.. (slice.Body["endpoints"]?.AsArray() ?? []).Select(e => (string?)e!["addresses"]![0])];
                List<Node> listed = [.. nodes.Where(n => addresses.Contains(n.Address.ToString()))];
                if (!listed.SequenceEqual(Endpoints))
                {
                    await ChangeAsync(() => Endpoints = listed);
                    log.Note($"the Service on {node} has the endpoints {string.Join(' ', listed)}");
                }
            }
        }
    }

    /// <summary>Sends the new connections of this node's operator and agent to chosen API servers.</summary>
    public Task PinAsync(Node @operator, Node agent) => ChangeAsync(() => pinned = (@operator, agent));

    public Task UnpinAsync() => ChangeAsync(() => pinned = null);

    public Task UseRelaysAsync(bool use) => ChangeAsync(() => usesRelays = use);

    private async Task ChangeAsync(Action change)
    {
        await changing.WaitAsync();
        try
        {
            change();
            IEnumerable<string> additions = Rules().Select(rule => $"add rule ip proxy service {rule}");
            await node.RunAsync("nft", string.Join('\n', additions.Prepend("flush chain ip proxy service")));
        }
        finally
        {
            changing.Release();
        }
    }

    private IEnumerable<string> Rules()
    {
        yield return $"meta skgid {Kubelet.OperatorGroup} ct mark set {OperatorMark}";
        if (pinned is { } servers)
        {
            yield return $"ct mark {OperatorMark} {To(servers.Operator)}";
            yield return To(servers.Agent);
            yield break;
        }

        for (int i = 0; i < Endpoints.Count; i++)
        {
            yield return $"numgen random mod {Endpoints.Count - i} 0 {To(Endpoints[i])}";
        }
    }

    private string To(Node server) =>
        $"meta l4proto tcp dnat to {(usesRelays ? server.Proxy.Relay.Address : new IPEndPoint(server.Address, ApiServer.Port))}";
}
