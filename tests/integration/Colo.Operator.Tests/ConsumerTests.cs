using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

public sealed class ConsumerTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    /// <summary>The names of PersistentVolumes are global.</summary>
    private string Volume => $"pvc-{Cluster.Namespace}";

    protected override IReadOnlyList<string> Letters => [];

    public override async ValueTask InitializeAsync()
    {
        await base.InitializeAsync();
        await HostNodesAsync("a", "b");
    }

    [Fact]
    public async Task A_volume_is_granted_only_to_the_node_of_its_pod_and_moves_when_that_node_is_lost()
    {
        await using ConsumerNode x = await ConsumerNode.StartAsync(Cluster, "x");
        await using ConsumerNode y = await ConsumerNode.StartAsync(Cluster, "y");
        await HostCsiOperatorAsync();
        FrontStatus request = await CreateVolumeAsync();
        await Cluster.CreateClaimAsync("data", Volume);
        await Cluster.CreatePodAsync("first", x.Name, "data");
        await Cluster.CreatePodAsync("stranger", y.Name, "other");

        y.Front = request;
        await WaitingAsync($"no pod on that node uses the claim {Cluster.Namespace}/data");
        await Cluster.EventAsync(Volume, "ConsumerWaits");
        x.Front = request;
        long first = await GrantedAsync(x);
        await Cluster.CreatePodAsync("second", y.Name, "data");
        await WaitingAsync($"the volume is in use on {x.Name}");

        await x.KillAsync();
        await Cluster.Server.SendAsync(HttpMethod.Delete, Cluster.PodPath("first") + "?gracePeriodSeconds=0");

        (await GrantedAsync(y)).ShouldBeGreaterThan(first);
        await Cluster.EventAsync(Volume, "ConsumerRevoked");
        await Eventually.TrueAsync(async () => await Cluster.StatusAsync(Volume, "waitingConsumers") is null, "no node waits");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_lost_node_without_a_pod_is_revoked_although_no_other_node_waits()
    {
        await using ConsumerNode x = await ConsumerNode.StartAsync(Cluster, "x");
        await Cluster.CreateAsync(
            "/api/v1/nodes",
            $$"""{"metadata": {"name": "{{x.Name}}"}, "spec": {"taints": [{"key": "colo.dev/node-lost", "effect": "NoSchedule"}]} }""");
        await HostCsiOperatorAsync();
        FrontStatus request = await CreateVolumeAsync();
        await Cluster.CreateClaimAsync("data", Volume);
        await Cluster.CreatePodAsync("first", x.Name, "data");
        x.Front = request;
        await GrantedAsync(x);

        await Cluster.Server.SendAsync(HttpMethod.Delete, Cluster.PodPath("first") + "?gracePeriodSeconds=0");
        await x.KillAsync();

        await Cluster.EventAsync(Volume, "ConsumerRevoked");
        (await Cluster.StatusAsync(Volume, "consumers")).ShouldBeNull();
        await Cluster.Server.SendAsync(HttpMethod.Delete, $"/api/v1/nodes/{x.Name}");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_consumer_survives_a_lost_record_and_holds_up_the_deletion_until_it_is_done()
    {
        await using ConsumerNode x = await ConsumerNode.StartAsync(Cluster, "x");
        MortalOperator former = await HostCsiOperatorAsync();
        FrontStatus request = await CreateVolumeAsync();
        await Cluster.AnnotateAsync(Volume, $"colo.dev/claim={Cluster.Namespace}/data");
        await Cluster.CreatePodAsync("first", x.Name, "data");
        x.Front = request;
        long token = await GrantedAsync(x);
        string path = $"/apis/colo.dev/v1alpha1/namespaces/{Cluster.Namespace}/replicatedvolumes/{Volume}";

        await former.DisposeAsync();
        await Cluster.Server.SendAsync(
            HttpMethod.Patch, path + "/status", new JsonObject { ["status"] = null }, "application/merge-patch+json");
        (await Cluster.StatusAsync(Volume, "consumers")).ShouldBeNull();
        await HostCsiOperatorAsync();
        (await GrantedAsync(x)).ShouldBe(token);

        await Cluster.Server.SendAsync(HttpMethod.Delete, path);
        await Cluster.EventAsync(Volume, "DeletionWaits");
        await Cluster.PhaseAsync(Volume, "Protected");
        x.Front = null;
        await Eventually.TrueAsync(async () => !await Cluster.ExistsAsync(Volume), "the volume is deleted");
    }

    [Fact]
    public async Task A_mirror_pod_and_a_pod_of_a_released_volume_get_no_grant()
    {
        await using ConsumerNode x = await ConsumerNode.StartAsync(Cluster, "x");
        await HostCsiOperatorAsync();
        FrontStatus request = await CreateVolumeAsync();
        await Cluster.CreateClaimAsync("data", Volume);
        await Cluster.CreateAsync(
            $"/api/v1/namespaces/{Cluster.Namespace}/pods",
            $$"""
            {"metadata": {"name": "mirror", "annotations": {"kubernetes.io/config.mirror": "1"} }, "spec": {"nodeName": "{{x.Name}}",
              "containers": [{"name": "app", "image": "none"}],
              "volumes": [{"name": "d", "persistentVolumeClaim": {"claimName": "data"} }]} }
            """);

        x.Front = request;
        await WaitingAsync("no pod on that node uses the claim");

        await Cluster.Server.SendAsync(
            HttpMethod.Patch, $"/api/v1/persistentvolumes/{Volume}/status", JsonNode.Parse("""{"status": {"phase": "Released"} }"""),
            "application/merge-patch+json");
        await WaitingAsync("it belongs to no claim");
    }

    private async Task<FrontStatus> CreateVolumeAsync()
    {
        await Cluster.CreateVolumeAsync(Volume);
        await Cluster.PhaseAsync(Volume, "Protected");
        return new() { Uid = (string)(await Cluster.VolumeAsync(Volume))["metadata"]!["uid"]!, Access = ConsumerAccess.Exclusive };
    }

    /// <summary>Waits until the node is the only consumer. Its front then reports the token.</summary>
    private async Task<long> GrantedAsync(ConsumerNode node)
    {
        JsonNode? grant = null;
        await Eventually.TrueAsync(
            async () => (await Cluster.VolumeAsync(Volume))["status"]?["consumers"] is JsonArray and [var only]
                && (string?)(grant = only)!["node"] == node.Name,
            $"{node.Name} is the only consumer");
        node.Front = new(node.Front) { Token = (long)grant!["token"]! };
        return node.Front.Token;
    }

    private Task WaitingAsync(string text) => Eventually.TrueAsync(
        async () => (await Cluster.StatusAsync(Volume, "waitingConsumers"))?.Contains(text, StringComparison.Ordinal) == true, text);
}
