using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Cluster.Lab;

/// <summary>Runs the shell blocks below a heading of a page.</summary>
/// <param name="page">The path from docs/tasks.</param>
/// <param name="variables">NAME=VALUE for each variable of the page.</param>
internal sealed class PageSections(string page, params string[] variables)
{
    private const string Kubectl = """kubectl() { if [[ $1 == colo ]]; then "$PLUGIN" "${@:2}"; else command kubectl "$@"; fi; }""";

    /// <summary>Runs only the first block.</summary>
    public async Task<string> RunAsync(string heading) => await RunScriptAsync(await ScriptAsync(heading));

    /// <summary>Runs each block. It must print the text block that follows it, or else nothing.</summary>
    public async Task CheckAsync(string heading)
    {
        foreach ((string script, string[] shown) in await BlocksAsync(heading))
        {
            (await RunScriptAsync(script)).ShouldLookLike(shown);
        }
    }

    public async Task<string> RunOnAsync(Node node, string heading) =>
        await ClusterSettings.ScriptAsync("node.sh", ["sh", node.Name, "env", .. variables, "bash", "-euc", await ScriptAsync(heading)]);

    public async Task<string> RunInAsync(string pod, string heading) => await KubeCluster.RunAsync(
        "kubectl", ["-n", "default", "exec", pod, "--", "env", .. variables, "bash", "-euc", await ScriptAsync(heading)]);

    private async Task<string> RunScriptAsync(string commands)
    {
        string[] settings =
        [
            $"KUBECONFIG={ClusterSettings.Kubeconfig}",
            $"PATH={Path.GetDirectoryName(await KubePrograms.PathOfAsync("kubectl"))}:{Environment.GetEnvironmentVariable("PATH")}",
            $"PLUGIN={ClusterSettings.Plugin}",
        ];
        string script = $"{Kubectl}\n{commands}";
        string[] arguments = ["-C", Built.Repository, .. settings, .. variables, "bash", "-euc", script];
        string output = (await Tool.RunAsync("env", arguments, 2 * Poll.StepTimeout)).EnsureSuccess();
        TestContext.Current.TestOutputHelper?.WriteLine($"{commands}\nprints:\n{output}");
        return output;
    }

    private async Task<string> ScriptAsync(string heading) => (await BlocksAsync(heading))[0].Script;

    private async Task<List<(string Script, string[] Shown)>> BlocksAsync(string heading)
    {
        string[] lines = await File.ReadAllLinesAsync(Path.Combine(Built.Repository, "docs", "tasks", page));
        string[] section =
            [.. lines.SkipWhile(l => l != $"## {heading}").Skip(1).TakeWhile(l => !l.StartsWith("## ", StringComparison.Ordinal))];
        List<(string Script, string[] Shown)> blocks = [];
        for (int i = 0; i < section.Length; i++)
        {
            string[] block = [.. section.Skip(i + 1).TakeWhile(l => l != "```")];
            if (section[i] == "```sh")
            {
                blocks.Add((string.Join('\n', block), []));
            }
            else if (section[i] == "```text" && blocks.Count > 0)
            {
                blocks[^1] = (blocks[^1].Script, block);
            }
        }

        blocks.ShouldNotBeEmpty($"{page} has no commands below '{heading}'");
        return blocks;
    }
}
