using Colo.Testing;

namespace Colo.Operator.Tests.Provisioning;

public sealed class OneNodeTests
{
    private const string Claims = "/api/v1/namespaces/default/persistentvolumeclaims";

    [Fact, Trait("Run", "rare")]
    public async Task One_node_serves_a_claim_with_one_copy_and_names_that_setting_to_a_claim_with_two()
    {
        await using StorageCluster cluster = new() { Letters = ["a"] };
        await cluster.InitializeAsync();
        await cluster.RunOperatorAsync(withSocket: false);
        await CreateAsync(cluster, "one", replicas: 1);
        await CreateAsync(cluster, "two", replicas: 2);

        await PrintsAsync("the parameter replicas: \"1\"", "events", "--field-selector=involvedObject.name=two");
        await PrintsAsync("one", "csistoragecapacities", "-o=jsonpath={.items[?(@.maximumVolumeSize!='0')].storageClassName}");
        await cluster.Colo.Admin.OutputAsync(
            "annotate", "pvc", "-n", "default", "one", $"volume.kubernetes.io/selected-node={cluster.Colo.Node("a")}");
        await PrintsAsync("Bound", "pvc");

        string volume = (await cluster.GetAsync($"{Claims}/one"))["spec"]!["volumeName"]!.ToString();
        (await cluster.Colo.StatusAsync(volume, "phase")).ShouldBe("SingleCopy");

        Task PrintsAsync(string text, params string[] query) => Eventually.TrueAsync(
            async () => (await cluster.Colo.Admin.OutputAsync(["get", "-A", .. query])).Contains(text, StringComparison.Ordinal), text);
    }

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
