using System.Net.Http.Json;
using System.Text.Json.Nodes;
using Colo.Stacked.Logs;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Stacked.Cluster;

internal sealed record EtcdTiming(int HeartbeatMilliseconds, int ElectionMilliseconds)
{
    public static EtcdTiming Default { get; } = new(100, 1000);

    public static EtcdTiming K3s { get; } = new(500, 5000);
}

/// <summary>The etcd of one node.</summary>
internal sealed class EtcdMember(Node node, RunLog log)
{
    private static readonly HttpClient Http = new() { Timeout = TimeSpan.FromSeconds(3) };

    private readonly NodeProcess process = new(node, "etcd", log);

    private string ClientUrl => $"http://{node.Address}:2379";

    private string PeerUrl => $"http://{node.Address}:2380";

    public async Task StartAsync(IReadOnlyList<Node> members, EtcdTiming timing)
    {
        process.EnsureStarted(
        [
            await KubePrograms.PathOfAsync("etcd"), $"--name={node}", $"--data-dir={node.Root}/etcd",
            "--listen-client-urls=http://0.0.0.0:2379", $"--advertise-client-urls={ClientUrl}",
            $"--listen-peer-urls={PeerUrl}", $"--initial-advertise-peer-urls={PeerUrl}",
            "--initial-cluster=" + string.Join(',', members.Select(member => $"{member}={member.Etcd.PeerUrl}")),
            $"--heartbeat-interval={timing.HeartbeatMilliseconds}", $"--election-timeout={timing.ElectionMilliseconds}",
            // Both are the defaults since etcd 3.5.
            "--logger=zap", "--pre-vote=true",
        ]);
        await Eventually.TrueAsync(
            async () => await TryCallAsync("kv/range", new() { ["key"] = "AA==" }) is not null, $"{process.Name} has a quorum");
    }

    public Task KillAsync() => process.KillAsync();

    public async Task<bool> LeadsAsync() =>
        await StatusAsync() is { } status && (string?)status["leader"] == (string?)status["header"]!["member_id"];

    public Task TakeLeadAsync(IReadOnlyList<Node> members) => Eventually.TrueAsync(
        async () =>
        {
            foreach (Node other in members.Where(member => member != node))
            {
                if (await other.Etcd.LeadsAsync() && await StatusAsync() is { } own)
                {
                    await other.Etcd.TryCallAsync(
                        "maintenance/transfer-leadership", new() { ["targetID"] = (string?)own["header"]!["member_id"] });
                }
            }

            return await LeadsAsync();
        },
        $"{process.Name} leads");

    private Task<JsonNode?> StatusAsync() => TryCallAsync("maintenance/status", []);

    private async Task<JsonNode?> TryCallAsync(string method, JsonObject request)
    {
        try
        {
            using HttpResponseMessage answer = await Http.PostAsJsonAsync($"{ClientUrl}/v3/{method}", request);
            return answer.IsSuccessStatusCode ? await answer.Content.ReadFromJsonAsync<JsonNode>() : null;
        }
        catch (Exception e) when (e is HttpRequestException or OperationCanceledException)
        {
            return null;
        }
    }
}
