using System.Text.Json.Nodes;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

/// <summary>The agent uses a proxy of the test, so that a broken rule sends no packet to these addresses.</summary>
public sealed class SourceAddressTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    protected override IReadOnlyList<string> Letters => [];

    [Fact]
    public async Task A_source_reaches_no_node_pod_or_Service_that_the_administrator_has_not_listed()
    {
        await using ImageServer origin = new();
        await using ImageServer proxy = new() { ProxyOf = origin };
        await Cluster.HostNodeAsync(Hosted.Agent, "a", $"--source-proxy=http://127.0.0.1:{proxy.Port}", "--source-allow=10.1.2.3/32");
        (string node, string service) = ($"/api/v1/nodes/{Cluster.Node("a")}", $"/api/v1/namespaces/{Cluster.Namespace}/services/web");
        await PatchAsync(node, "{'spec': {'podCIDRs': ['203.0.113.0/26'], 'podCIDR': '203.0.113.0/26'}}");
        await PatchAsync(
            node + "/status",
            "{'status': {'addresses': [{'type': 'ExternalIP', 'address': '198.51.100.1'}, "
            + "{'type': 'InternalIP', 'address': '2001:db8::1'}]}}");
        await Cluster.Admin.OutputAsync("-n", Cluster.Namespace, "create", "service", "loadbalancer", "web", "--tcp=80");
        await PatchAsync(service + "/status", "{'status': {'loadBalancer': {'ingress': [{'ip': '198.51.100.2'}]}}}");
        await HostOperatorAsync();

        string[] inside = ["10.244.1.5", "10.96.0.1", "203.0.113.5", "198.51.100.1", "198.51.100.2", "[2001:db8::77]"];
        string[] outside = ["10.1.2.3", "198.51.100.3"];
        await Task.WhenAll(inside.Select((host, i) => FailsAsync($"inside-{i}", $"http://{host}/", "is not allowed")));
        proxy.Requests.ShouldBeEmpty();
        await Task.WhenAll(outside.Select((host, i) => FailsAsync($"outside-{i}", $"http://{host}/", "HTTP 404")));

        await PatchAsync(service + "/status", "{'status': {'loadBalancer': {'ingress': [{'ip': '198.51.100.3'}]}}}");
        await SaysAsync("outside-1", "is not allowed");
    }

    private async Task PatchAsync(string path, string patch)
    {
        KubeAnswer answer = await Cluster.Server.SendAsync(
            HttpMethod.Patch, path, JsonNode.Parse(patch.Replace('\'', '"')), "application/merge-patch+json");
        answer.IsSuccess.ShouldBeTrue($"{answer.Body}");
    }

    private async Task FailsAsync(string volume, string url, string says)
    {
        await Cluster.CreateVolumeAsync(
            volume, $"size: 1Mi, replicas: 1, source: {{url: '{url}', checksum: '{ImageServer.ChecksumOf([])}'}}");
        await SaysAsync(volume, says);
    }

    private Task SaysAsync(string volume, string says) => Eventually.TrueAsync(
        async () => (await Cluster.StatusAsync(volume, "fill.message"))?.Contains(says, StringComparison.Ordinal) == true,
        $"{volume} says '{says}'");
}
