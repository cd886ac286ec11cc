using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Provisioning;

/// <summary>The tests write the labels and the annotation that a kubelet writes.</summary>
[Collection<SharedStorageCluster>]
public sealed class DriverLabelTests(StorageCluster cluster)
{
    private const string Nodes = "/api/v1/nodes";
    private const string Labels = """ "csi.colo.dev/node": "n", "csi.colo.dev/driver": "true" """;

    [Fact]
    public async Task Only_a_node_that_the_driver_has_left_loses_its_labels()
    {
        await cluster.RunOperatorAsync(withSocket: false);
        string running = await CreateNodeAsync(Labels, "csi.colo.dev");
        string starting = await CreateNodeAsync(""" "csi.colo.dev/driver": "true" """, "other.example");

        // The second round proves that the operator has finished a pass over the other nodes.
        for (int round = 0; round < 2; round++)
        {
            string left = await CreateNodeAsync(Labels, "not.csi.colo.dev");
            await Eventually.TrueAsync(async () => await LabelsAsync(left) is ["own"], "the driver's labels are gone");
            await cluster.DeleteAsync($"{Nodes}/{left}");
        }

        (await LabelsAsync(running)).ShouldBe(["csi.colo.dev/driver", "csi.colo.dev/node", "own"]);
        (await LabelsAsync(starting)).ShouldBe(["csi.colo.dev/driver", "own"]);
        await cluster.DeleteAsync($"{Nodes}/{running}");
        await cluster.DeleteAsync($"{Nodes}/{starting}");
    }

    [Theory]
    [InlineData("""{"metadata": {"labels": {"own": null}}}""")]
    [InlineData("""{"metadata": {"labels": {"new": "a"}}}""")]
    [InlineData("""{"metadata": {"labels": {"csi.colo.dev/node": "other"}}}""")]
    [InlineData("""{"metadata": {"annotations": {"new": "a"}}}""")]
    [InlineData("""{"metadata": {"annotations": {"colo.dev/allow-drain": "true"}}}""")]
    [InlineData("""{"metadata": {"annotations": {"csi.volume.kubernetes.io/nodeid": null}}}""")]
    [InlineData("""{"status": {"capacity": {"cpu": "1"}}}""")]
    public async Task The_operators_token_changes_nothing_else_in_a_node(string patch)
    {
        string node = await CreateNodeAsync(Labels, "csi.colo.dev");
        KubeUser user = KubeUser.ServiceAccount(StorageCluster.Namespace, "colo-operator", null);
        await Eventually.TrueAsync(
            async () => (await cluster.Colo.Server.SendAsync(
                HttpMethod.Patch, $"{Nodes}/{node}/status?dryRun=All", JsonNode.Parse(patch), "application/merge-patch+json", user))
                .Body.ToJsonString().Contains("may only remove the labels", StringComparison.Ordinal),
            "the policy rejects the patch");
        await cluster.DeleteAsync($"{Nodes}/{node}");
    }

    private async Task<string> CreateNodeAsync(string labels, string driver)
    {
        string name = cluster.NewName();
        await cluster.CreateAsync(
            Nodes,
            $$"""
            {"metadata": {"name": "{{name}}", "labels": {"own": "a", {{labels}} },
                          "annotations": {"csi.volume.kubernetes.io/nodeid": "{\"{{driver}}\":\"n\"}"} },
             "status": {"capacity": {"cpu": "2"}, "conditions": [{"type": "Ready", "status": "True"}]} }
            """);
        return name;
    }

    private async Task<string[]> LabelsAsync(string node) =>
        [.. (await cluster.GetAsync($"{Nodes}/{node}"))["metadata"]!["labels"]!.AsObject().Select(label => label.Key)];
}
