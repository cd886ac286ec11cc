using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Crd.Tests;

/// <summary>One API server for all tests, with the committed CRD installed as a user would: kubectl apply.</summary>
public sealed class CrdFixture : IAsyncLifetime
{
    /// <summary>The API server's response contains this text if a rule cannot be evaluated.</summary>
    private const string RuleError = "evaluating rule";

    public KubeApiServerFixture Kube { get; init; } = new();

    public KubeApiServer Server => Kube.Server;

    public Kubectl Admin => Server.Admin;

    public static string File { get; } = Path.Combine(Built.Repository, "crds", "colo.dev_replicatedvolumes.yaml");

    public async ValueTask InitializeAsync()
    {
        if (await KubePrograms.AreAvailableAsync())
        {
            await Kube.InitializeAsync();
            await InstallAsync(Server, File);
        }
    }

    public static async Task InstallAsync(KubeApiServer server, string file)
    {
        await server.Admin.OutputAsync("apply", "-f", file);
        await server.Admin.OutputAsync("wait", "--for=condition=Established", "crd/replicatedvolumes.colo.dev", "--timeout=60s");

        // Refresh kubectl's discovery cache, which `kubectl explain` uses.
        await Eventually.TrueAsync(
            async () => (await server.Admin.OutputAsync("api-resources", "--api-group=colo.dev", "-o", "name"))
                .Contains("replicatedvolumes", StringComparison.Ordinal),
            "the server lists the resource");
    }

    public Task<string> NewNamespaceAsync() => Kube.NewNamespaceAsync();

    public Task EnsureNamespaceAsync(string name) => Admin.ApplyAsync($"{{apiVersion: v1, kind: Namespace, metadata: {{name: {name}}}}}");

    public Task<KubeAnswer> CreateAsync(string space, JsonNode volume, bool dryRun = false) =>
        SendAsync(HttpMethod.Post, Volumes(space) + (dryRun ? "?dryRun=All" : ""), volume);

    public Task<KubeAnswer> GetAsync(string space, string name) => SendAsync(HttpMethod.Get, $"{Volumes(space)}/{name}");

    public Task<KubeAnswer> PatchAsync(string space, string name, string patch, string subresource = "", KubeUser? user = null) =>
        SendAsync(HttpMethod.Patch, $"{Volumes(space)}/{name}{subresource}", JsonNode.Parse(patch), "application/merge-patch+json", user);

    public ValueTask DisposeAsync() => Kube.DisposeAsync();

    /// <summary>Fails the test if a rule ends in an evaluation error, whatever response the test expects.</summary>
    private async Task<KubeAnswer> SendAsync(
        HttpMethod method, string path, JsonNode? body = null, string contentType = "application/json", KubeUser? user = null)
    {
        KubeAnswer answer = await Server.SendAsync(method, path, body, contentType, user);
        answer.Body.ToJsonString().ShouldNotContain(RuleError);
        return answer;
    }

    private static string Volumes(string space) => $"/apis/colo.dev/v1alpha1/namespaces/{space}/replicatedvolumes";
}
