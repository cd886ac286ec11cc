using System.Text.Json.Nodes;
using Colo.Testing;

namespace Colo.Cluster.Lab;

/// <summary>A user who has only the role `edit` in the namespace default.</summary>
internal sealed class Tenant(KubeCluster cluster) : IAsyncDisposable
{
    private const string Name = "vm-tenant";

    private readonly TempDirectory files = new();

    public string Kubeconfig => files.File("kubeconfig");

    public async Task CreateAsync()
    {
        await cluster.Kubectl.OutputAsync("create", "serviceaccount", Name);
        await cluster.Kubectl.OutputAsync("create", "rolebinding", Name, "--clusterrole=edit", $"--serviceaccount=default:{Name}");
        JsonNode config = await cluster.Kubectl.JsonAsync("config", "view", "--minify", "--flatten");
        config["users"]![0]!["user"] = new JsonObject { ["token"] = (await cluster.Kubectl.OutputAsync("create", "token", Name)).Trim() };
        await File.WriteAllTextAsync(Kubeconfig, config.ToJsonString());
    }

    public async ValueTask DisposeAsync()
    {
        await cluster.Kubectl.OutputAsync("delete", "--ignore-not-found", "serviceaccount,rolebinding", Name);
        files.Dispose();
    }
}
