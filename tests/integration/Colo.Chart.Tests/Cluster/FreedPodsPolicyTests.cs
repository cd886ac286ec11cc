using System.Text.Json.Nodes;
using Colo.Chart.Tests.Render;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Chart.Tests.Cluster;

/// <summary>Which pods the operator may delete with the chart's defaults.</summary>
public sealed class FreedPodsPolicyTests(InstalledChart cluster)
{
    private const string Tenant = "freed-pods";
    private const string Claim = """{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}""";
    private const string Scratch = """{"name": "scratch", "emptyDir": {}}""";

    private const string EphemeralClaim = """
        {"name": "data", "ephemeral": {"volumeClaimTemplate": {"spec":
          {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}}}
        """;

    [Fact]
    public async Task By_default_the_operator_may_delete_only_pods_with_a_claim_and_a_controller()
    {
        await cluster.Server.CreateAsync("/api/v1/namespaces", Tenant);
        await cluster.Server.CreateAsync($"/api/v1/namespaces/{Tenant}/serviceaccounts", "tenant");
        string[] refused =
        [
            await PodAsync("dns", "ReplicaSet", Scratch),
            await PodAsync("static", "Node", volume: ""),
            await PodAsync("bare", owner: null, Claim),
            await PodAsync("owned", "ConfigMap", Claim, isController: false),
        ];
        string[] allowed =
        [
            await PodAsync("database", "StatefulSet", $"{Scratch}, {Claim}"),
            await PodAsync("job", "Job", EphemeralClaim),
            await PodAsync("launcher", "VirtualMachineInstance", volume: ""),
            await PodAsync("hotplug", "Pod", Claim),
        ];

        foreach (string pod in refused)
        {
            await Eventually.TrueAsync(
                async () => (await DeleteAsync(pod)).Body.ToJsonString().Contains("a claim and a controller", StringComparison.Ordinal),
                $"the policy keeps {pod}");
            (await cluster.Server.SendAsync(HttpMethod.Delete, $"{pod}?gracePeriodSeconds=0"))
                .IsSuccess.ShouldBeTrue("other users are not limited");
        }

        foreach (string pod in allowed)
        {
            KubeAnswer answer = await DeleteAsync(pod, isForced: true);
            answer.IsSuccess.ShouldBeTrue(answer.Body.ToJsonString());
        }

        (await DeleteAsync(await PodAsync("pending", "StatefulSet", Claim, node: ""))).Body.ToJsonString().ShouldContain("have a node");

        // The operator replaces such a pod if its mount is dead.
        string daemon = await PodAsync("daemon", "DaemonSet", Claim);
        (await DeleteAsync(daemon)).IsSuccess.ShouldBeTrue();
        (await DeleteAsync(daemon, isForced: true)).Body.ToJsonString().ShouldContain("does not force");
    }

    [Fact]
    public async Task The_operator_may_delete_the_pods_of_its_own_namespace()
    {
        string pod = await PodAsync("outdated-keeper", "DaemonSet", volume: "", space: ColoChart.Namespace, account: "colo-operator");

        (await DeleteAsync(pod)).IsSuccess.ShouldBeTrue();

        await cluster.Server.SendAsync(HttpMethod.Delete, $"{pod}?gracePeriodSeconds=0");
    }

    private Task<KubeAnswer> DeleteAsync(string pod, bool isForced = false) => cluster.Server.SendAsync(
        HttpMethod.Delete, $"{pod}?dryRun=All{(isForced ? "&gracePeriodSeconds=0" : "")}", null, "application/json",
        KubeUser.ServiceAccount(ColoChart.Namespace, "colo-operator", null));

    /// <returns>The pod's path.</returns>
    private async Task<string> PodAsync(
        string name, string? owner, string volume, bool isController = true, string space = Tenant, string account = "tenant",
        string node = "a")
    {
        JsonArray owners = owner is null ? [] :
            [new JsonObject { ["apiVersion"] = "v1", ["kind"] = owner, ["name"] = "o", ["uid"] = "u", ["controller"] = isController }];
        KubeAnswer created = await cluster.Server.SendAsync(HttpMethod.Post, $"/api/v1/namespaces/{space}/pods", JsonNode.Parse($$"""
            {"metadata": {"name": "{{name}}", "ownerReferences": {{owners.ToJsonString()}} },
             "spec": {"serviceAccountName": "{{account}}", "automountServiceAccountToken": false, "nodeName": "{{node}}",
               "containers": [{"name": "c", "image": "none"}], "volumes": [{{volume}}]} }
            """));
        created.IsSuccess.ShouldBeTrue(created.Body.ToJsonString());
        return $"/api/v1/namespaces/{space}/pods/{name}";
    }
}
