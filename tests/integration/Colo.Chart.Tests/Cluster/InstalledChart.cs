using System.Text;
using Colo.Chart.Tests.Render;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Chart.Tests.Cluster;

/// <summary>An API server with the chart installed, including its admission policies. No pods run.</summary>
public sealed class InstalledChart : IAsyncLifetime
{
    private KubeApiServer? server;

    public KubeApiServer Server => server ?? throw KubePrograms.Skip();

    public Kubectl Admin => Server.Admin;

    /// <summary>The folder of the chart that is installed first.</summary>
    internal string FirstChart { get; init; } = ColoChart.Folder;

    public async ValueTask InitializeAsync()
    {
        if (!await KubePrograms.AreAvailableAsync())
        {
            return;
        }

        server = await KubeApiServer.StartAsync();
        await Admin.ApplyAsync(StandInCrds.Yaml);
        (await HelmAsync("install", ColoChart.Release, FirstChart, "--create-namespace")).EnsureSuccess();
    }

    /// <param name="verb">install or upgrade.</param>
    public Task<ToolResult> InstallAsync(string verb, params IReadOnlyList<string> arguments) =>
        HelmAsync([verb, ColoChart.Release, ColoChart.Folder, .. arguments]);

    /// <summary>helm as admin in the chart's namespace.</summary>
    public Task<ToolResult> HelmAsync(params IReadOnlyList<string> arguments) =>
        ColoChart.HelmAsync([.. arguments, "--namespace", ColoChart.Namespace, "--kubeconfig", Server.AdminKubeconfig]);

    /// <summary>An entry of a Secret in the chart's namespace. Empty if either is missing.</summary>
    public async Task<string> SecretAsync(string name, string key)
    {
        KubeAnswer secret = await Server.SendAsync(HttpMethod.Get, $"/api/v1/namespaces/{ColoChart.Namespace}/secrets/{name}");
        return Encoding.ASCII.GetString(Convert.FromBase64String((string?)secret.Body["data"]?[key] ?? ""));
    }

    public async ValueTask DisposeAsync()
    {
        if (server is not null)
        {
            await server.DisposeAsync();
        }
    }
}
