using System.Globalization;
using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Crd.Tests;

/// <summary>One API server for all tests of a class, with the committed CRD installed as a user would: kubectl apply.</summary>
public abstract class CrdFixture : IAsyncLifetime
{
    /// <summary>The API server's response contains this text if a rule cannot be evaluated.</summary>
    private const string RuleError = "evaluating rule";

    public abstract KubeApiServer Server { get; }

    public Kubectl Admin => Server.Admin;

    public static string File { get; } = Path.Combine(Built.Repository, "crds", "colo.dev_replicatedvolumes.yaml");

    public async ValueTask InitializeAsync()
    {
        await StartAsync();
        await InstallAsync(Server, File);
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

    public abstract Task<string> NewNamespaceAsync();

    public abstract Task EnsureNamespaceAsync(string name);

    public Task<KubeAnswer> CreateAsync(string space, JsonNode volume, bool dryRun = false) =>
        SendAsync(HttpMethod.Post, Volumes(space) + (dryRun ? "?dryRun=All" : ""), volume);

    public Task<KubeAnswer> GetAsync(string space, string name) => SendAsync(HttpMethod.Get, $"{Volumes(space)}/{name}");

    public Task<KubeAnswer> PatchAsync(string space, string name, string patch, string subresource = "", KubeUser? user = null) =>
        SendAsync(HttpMethod.Patch, $"{Volumes(space)}/{name}{subresource}", JsonNode.Parse(patch), "application/merge-patch+json", user);

    public abstract ValueTask DisposeAsync();

    protected abstract Task StartAsync();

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

/// <summary>The kube-apiserver that the other integration tests use. eng/kube.sh decides its version.</summary>
public sealed class PinnedKubernetes : CrdFixture
{
    public KubeApiServerFixture Kube { get; } = new();

    public override KubeApiServer Server => Kube.Server;

    public override Task<string> NewNamespaceAsync() => Kube.NewNamespaceAsync();

    public override Task EnsureNamespaceAsync(string name) =>
        Admin.ApplyAsync($"{{apiVersion: v1, kind: Namespace, metadata: {{name: {name}}}}}");

    public override ValueTask DisposeAsync() => Kube.DisposeAsync();

    protected override Task StartAsync() => Kube.InitializeAsync().AsTask();
}

/// <summary>An API server for custom resources (1.36 or later) with the policies of config/admission.</summary>
public sealed class CurrentKubernetes : CrdFixture
{
    private readonly TempDirectory policies = new();
    private KubeApiServer? server;
    private int namespaces;

    public override KubeApiServer Server => server ?? throw new InvalidOperationException("the runner has not initialized this fixture");

    public override Task<string> NewNamespaceAsync() =>
        Task.FromResult(string.Create(CultureInfo.InvariantCulture, $"test-{Interlocked.Increment(ref namespaces)}"));

    public override Task EnsureNamespaceAsync(string name) => Task.CompletedTask;

    public override async ValueTask DisposeAsync()
    {
        if (server is not null)
        {
            await server.DisposeAsync();
        }

        policies.Dispose();
    }

    protected override async Task StartAsync()
    {
        System.IO.File.Copy(Path.Combine(Built.Repository, "config", "admission", "policy.yaml"), policies.File("policy.yaml"));
        server = await KubeApiServer.StartForCustomResourcesAsync(policies.Path);
    }
}
