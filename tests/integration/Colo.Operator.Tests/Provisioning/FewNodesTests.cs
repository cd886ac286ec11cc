using Colo.Operator.Tests.Kit;
using Colo.Testing;

namespace Colo.Operator.Tests.Provisioning;

public sealed class FewNodesTests
{
    private const string Claims = "/api/v1/namespaces/default/persistentvolumeclaims";
    private const string WithCapacity = "-o=jsonpath={.items[?(@.maximumVolumeSize!='0')].storageClassName}";

    [Fact, Trait("Run", "rare")]
    public async Task One_node_serves_a_claim_with_one_copy_and_names_that_setting_to_a_claim_with_two()
    {
        await using StorageCluster cluster = new() { Letters = ["a"] };
        await cluster.InitializeAsync();
        await cluster.RunOperatorAsync(withSocket: false);
        await CreateAsync(cluster, "one", replicas: 1);
        await CreateAsync(cluster, "two", replicas: 2);

        await PrintsAsync(cluster, "the parameter replicas: \"1\"", "events", "--field-selector=involvedObject.name=two");
        await PrintsAsync(cluster, "one", "csistoragecapacities", WithCapacity);

        (await cluster.Colo.StatusAsync(await BindAsync(cluster, "one"), "phase")).ShouldBe("SingleCopy");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_class_with_three_copies_has_capacity_on_two_nodes_and_its_volume_takes_a_third_that_joins()
    {
        await using StorageCluster cluster = new() { Letters = ["a", "b"] };
        await cluster.InitializeAsync();
        await cluster.RunOperatorAsync(withSocket: false);
        await CreateAsync(cluster, "three", replicas: 3);

        await PrintsAsync(cluster, "three", "csistoragecapacities", WithCapacity);
        string volume = await BindAsync(cluster, "three");
        await cluster.Colo.HostNodeAsync(Hosted.Agent, "c");

        await cluster.Colo.StatusIsAsync(volume, "copiesInSync", "3");
    }

    private static async Task<string> BindAsync(StorageCluster cluster, string claim)
    {
        await cluster.Colo.Admin.OutputAsync(
            "annotate", "pvc", "-n", "default", claim, $"volume.kubernetes.io/selected-node={cluster.Colo.Node("a")}");
        await PrintsAsync(cluster, "Bound", "pvc");
        return (await cluster.GetAsync($"{Claims}/{claim}"))["spec"]!["volumeName"]!.ToString();
    }

    private static Task PrintsAsync(StorageCluster cluster, string text, params string[] query) => Eventually.TrueAsync(
        async () => (await cluster.Colo.Admin.OutputAsync(["get", "-A", .. query])).Contains(text, StringComparison.Ordinal), text);

    private static async Task CreateAsync(StorageCluster cluster, string name, int replicas)
    {
        await cluster.CreateAsync("/apis/storage.k8s.io/v1/storageclasses", $$"""
            {"metadata": {"name": "{{name}}"}, "provisioner": "csi.colo.dev", "volumeBindingMode": "WaitForFirstConsumer",
             "parameters": {"replicas": "{{replicas}}"} }
            """);
        await cluster.CreateAsync(Claims, $$"""
            {"metadata": {"name": "{{name}}"},
             "spec": {"storageClassName": "{{name}}", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"} } } }
            """);
    }
}
