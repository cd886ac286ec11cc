using System.Net;
using System.Text;
using System.Text.Json.Nodes;
using Colo.Stacked.Logs;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Stacked.Cluster;

/// <summary>The API server of one node, which uses only that node's etcd, and the administrator's requests to it.</summary>
internal sealed class ApiServer(Node node, Credentials credentials, RunLog log)
{
    public const int Port = 6443;

    private const string AuditPolicy =
        """
        apiVersion: audit.k8s.io/v1
        kind: Policy
        omitStages: [RequestReceived]
        rules: [{level: Metadata, userGroups: ["system:serviceaccounts"]}]
        """;

    /// <summary>A request that arrives during an election of etcd can hang long after it.</summary>
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(3);

    private readonly NodeProcess process = new(node, "apiserver", log);

    public Uri Address => new($"https://{node.Address}:{Port}");

    public async Task StartAsync()
    {
        if (!process.IsStarted)
        {
            string policy = Path.Combine(node.Root, "audit-policy");
            await File.WriteAllTextAsync(policy, AuditPolicy);
            process.EnsureStarted(
            [
                // Fewer garbage collections shorten the start, which is a large part of each run.
                "env", "GOGC=400", await KubePrograms.PathOfAsync("kube-apiserver"),
                "--etcd-servers=http://127.0.0.1:2379", $"--advertise-address={node.Address}", $"--cert-dir={node.Root}",
                "--authorization-mode=Node,RBAC", "--allow-privileged=true", "--service-cluster-ip-range=10.96.0.0/16",
                // This plugin would reject pods, because no controller creates the `default` service accounts.
                "--disable-admission-plugins=ServiceAccount",
                "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
                $"--audit-policy-file={policy}", $"--audit-log-path={log.PathOf($"audit-{node.Number}")}",
                .. credentials.WriteServerFiles(node.Root, node.Address),
            ]);
        }

        await Eventually.TrueAsync(
            async () => await TrySendAsync(HttpMethod.Get, "/readyz") is { IsSuccess: true }, $"{process.Name} is ready");
    }

    public Task KillAsync() => process.KillAsync();

    public Task<JsonNode> GetAsync(string path) => SendAsync(HttpMethod.Get, path);

    public Task<JsonNode> CreateAsync(string collection, string json) =>
        SendAsync(HttpMethod.Post, collection, json, HttpStatusCode.Conflict);

    public Task DeleteAsync(string path) => SendAsync(HttpMethod.Delete, path, null, HttpStatusCode.NotFound);

    /// <summary>Retries until the request succeeds, or fails with the status <paramref name="tolerated"/>.</summary>
    public async Task<JsonNode> SendAsync(HttpMethod method, string path, string? json = null, HttpStatusCode? tolerated = null)
    {
        KubeAnswer? answer = null;
        try
        {
            await Eventually.TrueAsync(
                async () => (answer = await TrySendAsync(method, path, json)) is not null && (answer.IsSuccess || answer.Code == tolerated),
                $"{method} {path} on {node}");
            return answer!.Body;
        }
        catch (TimeoutException e)
        {
            throw new TimeoutException($"{e.Message}: {answer?.Body["message"] ?? "no answer"}", e);
        }
    }

    /// <returns>Null if the server does not answer. The body is empty unless it is JSON.</returns>
    public async Task<KubeAnswer?> TrySendAsync(HttpMethod method, string path, string? json = null)
    {
        using CancellationTokenSource limit = new(RequestTimeout);
        using HttpRequestMessage request = new(method, new Uri(Address, path));
        string type = method == HttpMethod.Patch ? "application/merge-patch+json" : "application/json";
        request.Content = json is null ? null : new StringContent(json, Encoding.UTF8, type);
        try
        {
            using HttpResponseMessage answer = await credentials.Admin.SendAsync(request, limit.Token);
            string body = await answer.Content.ReadAsStringAsync();
            return new(answer.StatusCode, body.StartsWith('{') ? JsonNode.Parse(body)! : new JsonObject());
        }
        catch (Exception e) when (e is HttpRequestException or OperationCanceledException)
        {
            return null;
        }
    }
}
