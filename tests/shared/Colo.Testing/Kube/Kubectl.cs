using System.Text.Json.Nodes;

namespace Colo.Testing.Kube;

/// <summary>Runs the real kubectl as one user. Each cluster has its own cache, because a later server may reuse the port.</summary>
public sealed class Kubectl(string kubeconfig, string cacheDirectory)
{
    public string Kubeconfig => kubeconfig;

    /// <summary>Returns the result even if kubectl fails.</summary>
    public Task<ToolResult> RunAsync(params IReadOnlyList<string> arguments) => RunWithInputAsync(null, arguments);

    /// <param name="input">The data that <c>-f -</c> reads.</param>
    public async Task<ToolResult> RunWithInputAsync(string? input, params IReadOnlyList<string> arguments) =>
        await Tool.RunAsync(
            await KubePrograms.PathOfAsync("kubectl"),
            ["--kubeconfig", kubeconfig, "--cache-dir", cacheDirectory, .. arguments],
            input: input);

    /// <summary>Returns the standard output.</summary>
    /// <exception cref="InvalidOperationException">kubectl failed.</exception>
    public async Task<string> OutputAsync(params IReadOnlyList<string> arguments) => (await RunAsync(arguments)).EnsureSuccess();

    /// <summary>Runs with <c>-o json</c>.</summary>
    public async Task<JsonNode> JsonAsync(params IReadOnlyList<string> arguments) =>
        JsonNode.Parse(await OutputAsync([.. arguments, "-o", "json"]))!;

    /// <summary>Applies manifests (YAML or JSON text); more arguments may follow, such as <c>--server-side</c>.</summary>
    public async Task ApplyAsync(string manifests, params IReadOnlyList<string> arguments) =>
        (await RunWithInputAsync(manifests, ["apply", "-f", "-", .. arguments])).EnsureSuccess();
}
