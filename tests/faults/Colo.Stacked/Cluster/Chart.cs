using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Stacked.Cluster;

/// <summary>The chart with its default values, installed with its RBAC rules and admission policies. No controller runs its pods.</summary>
internal sealed record Chart(PodTemplate Operator, PodTemplate Agent)
{
    public const string Namespace = "colo-system";
    public const string Release = "colo-operator";

    public static async Task<Chart> InstallAsync(ApiServer api, Kubectl kubectl, string operatorCheckout, string agentCheckout)
    {
        await api.CreateAsync("/api/v1/namespaces", $$"""{"metadata": {"name": "{{Namespace}}"} }""");
        await SendAsync("create", operatorCheckout);
        if (agentCheckout != operatorCheckout)
        {
            await SendAsync("replace", agentCheckout, "--show-only=templates/agent-daemonset.yaml");
        }

        return new(
            await TemplateAsync($"deployments/{Release}", operatorCheckout, "Colo.Operator", "colo-operator"),
            await TemplateAsync($"daemonsets/{Release}-agent", agentCheckout, "Colo.Agent", "colo-agent"));

        async Task SendAsync(string verb, string checkout, params string[] selection)
        {
            ToolResult rendered = await Tool.RunAsync(
                await KubePrograms.PathOfAsync("helm"),
                [
                    "template", Release, Path.Combine(checkout, "charts", Release), "--namespace", Namespace,
                    "--set=tls.mode=managed", .. selection, // the charts of older checkouts have another default
                ]);
            (await kubectl.RunWithInputAsync(rendered.EnsureSuccess(), verb, "--validate=false", "-f", "-")).EnsureSuccess();
        }

        async Task<PodTemplate> TemplateAsync(string workload, string checkout, string project, string program)
        {
            JsonNode found = await api.GetAsync($"/apis/apps/v1/namespaces/{Namespace}/{workload}");
            return new(found["spec"]!["template"]!["spec"]!, await BuiltProgram.FindAsync(checkout, project, program));
        }
    }
}
