using Colo.Cluster.Lab;

namespace Colo.Cluster.Scenarios;

public sealed class SingleCopyTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public async Task Single_copy_of_a_database_moves_and_gets_a_second_copy()
    {
        await Cluster.Kubectl.ApplyAsync("""
            apiVersion: storage.k8s.io/v1
            kind: StorageClass
            metadata: {name: colo-single}
            provisioner: csi.colo.dev
            volumeBindingMode: WaitForFirstConsumer
            parameters: {replicas: "1"}
            """);
        await using DatabaseClient client = new(Cluster.Nodes);
        Claim claim = await ClaimAsync(DatabaseClient.Server, storageClass: "colo-single");
        await client.WaitForCommitsAsync();
        (await claim.FieldAsync("status.phase")).ShouldBe("SingleCopy");
        string former = await claim.FieldAsync("status.currentPrimary");
        string target = Cluster.Nodes.First(node => node.Name != former).Name;

        await PatchAsync(claim, $$"""{"spec": {"placement": {"primaryNode": "{{target}}"} } }""");
        await Poll.UntilAsync(
            $"only {target} has a copy",
            async () => await claim.FieldAsync("status.replicas[*].node") is var nodes && nodes == target ? null : nodes);
        await client.WaitForCommitsAsync();
        await PatchAsync(claim, """{"spec": {"replicas": 2}}""");
        await claim.WaitProtectedAsync();

        await client.WaitForCommitsAsync();
        await client.VerifyAsync(await claim.NodeAsync());
        await Cluster.Kubectl.OutputAsync("delete", "storageclass", "colo-single");
    }

    private async Task PatchAsync(Claim claim, string json) => await Cluster.Kubectl.OutputAsync(
        "-n", ClusterSettings.Namespace, "patch", "rvol", await claim.FieldAsync("metadata.name"), "--type=merge", "-p", json);
}
