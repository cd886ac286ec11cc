using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Crd.Tests.Kit;

/// <summary>Tests the API server fixture that all Kubernetes tests use.</summary>
public sealed class KubeApiServerTests(CrdFixture pinned)
{
    private readonly KubeApiServerFixture kube = pinned.Kube;

    [Fact]
    public async Task The_server_is_a_real_one_and_kubectl_speaks_to_it() =>
        (await kube.Admin.JsonAsync("version"))["serverVersion"]!["gitVersion"]!.GetValue<string>().ShouldStartWith("v1.");

    [Fact]
    public async Task A_user_may_do_what_RBAC_grants_and_no_more()
    {
        string space = await kube.NewNamespaceAsync();
        Kubectl reader = kube.Server.KubectlFor(await kube.Server.KubeconfigForUserAsync("reader", "readers"));
        ToolResult refused = await reader.RunAsync("get", "configmaps", "-n", space);
        refused.ExitCode.ShouldNotBe(0);
        refused.Error.ShouldContain("User \"reader\" cannot list resource \"configmaps\"");

        await kube.Admin.OutputAsync("create", "role", "readers", "--verb=list", "--resource=configmaps", "-n", space);
        await kube.Admin.OutputAsync("create", "rolebinding", "readers", "--role=readers", "--group=readers", "-n", space);
        await Eventually.TrueAsync(
            async () => (await reader.RunAsync("get", "configmaps", "-n", space)).ExitCode == 0, "the binding takes effect");
    }

    [Fact]
    public async Task A_service_account_is_known_by_its_token()
    {
        string space = await kube.NewNamespaceAsync();
        await Should.ThrowAsync<HttpRequestException>(() => kube.Server.KubeconfigForServiceAccountAsync(space, "agent"));
        await kube.Admin.OutputAsync("create", "serviceaccount", "agent", "-n", space);
        Kubectl agent = kube.Server.KubectlFor(await kube.Server.KubeconfigForServiceAccountAsync(space, "agent"));
        (await agent.RunAsync("get", "nodes")).Error
            .ShouldContain($"User \"system:serviceaccount:{space}:agent\" cannot list resource \"nodes\"");
    }

    [Fact]
    public async Task A_continue_token_expires_after_compaction()
    {
        string space = await kube.NewNamespaceAsync();

        // The server has no cache of Events. It would serve the next page of other objects from its cache.
        Task CreateAsync(string name) => kube.Admin.ApplyAsync(
            $"apiVersion: v1\nkind: Event\nmetadata:\n  name: {name}\ninvolvedObject:\n  namespace: {space}\n", "-n", space);
        await CreateAsync("a");
        await CreateAsync("b");

        string first = await kube.Admin.OutputAsync("get", "--raw", $"/api/v1/namespaces/{space}/events?limit=1");
        string place = System.Text.Json.Nodes.JsonNode.Parse(first)!["metadata"]!["continue"]!.GetValue<string>();
        await CreateAsync("c");
        await kube.Server.CompactAsync();
        ToolResult gone = await kube.Admin.RunAsync(
            "get", "--raw", $"/api/v1/namespaces/{space}/events?limit=1&continue={Uri.EscapeDataString(place)}");
        gone.ExitCode.ShouldNotBe(0);
        gone.Error.ShouldContain("too old");
    }
}
