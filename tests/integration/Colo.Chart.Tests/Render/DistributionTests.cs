namespace Colo.Chart.Tests.Render;

/// <summary>The settings of docs/clusters.md.</summary>
public sealed class DistributionTests
{
    [Theory]
    [InlineData("v1.31.14-gke.2700", "cluster.criticalPodQuota=auto", true)]
    [InlineData("v1.31.14-gke.2700", "cluster.criticalPodQuota=false", false)]
    [InlineData("1.31", "cluster.criticalPodQuota=true", true)]
    public async Task GKE_gets_a_quota_for_the_priority_classes_of_all_pods(string version, string values, bool hasQuota)
    {
        IReadOnlyList<Manifest> all = await ColoChart.TemplateAsync(version, "--set", values);
        string?[] used = [.. all.Select(m => (string?)m.Content["spec"]?["template"]?["spec"]?["priorityClassName"]).OfType<string>()];

        all.Where(m => m.Kind == "ResourceQuota").SelectMany(m => m.Spec["scopeSelector"]!["matchExpressions"]![0]!["values"]!.AsArray())
            .Select(name => (string?)name).ShouldBe(hasQuota ? used.Distinct(StringComparer.Ordinal) : [], ignoreOrder: true);
    }

    [Theory]
    [InlineData("--api-versions=security.openshift.io/v1")]
    [InlineData("--set=cluster.sccRole=true,cluster.fixedIds=false,vm.enabled=true", "colo-operator")]
    public async Task OpenShift_assigns_the_IDs_and_only_accounts_with_privileged_pods_get_the_SCC(string argument, params string[] others)
    {
        IReadOnlyList<Manifest> all = await ColoChart.TemplateAsync(ColoChart.Newest, argument);
        string[] accounts =
            [.. all.Where(m => m.Kind == "DaemonSet").Select(m => (string)m.Spec["template"]!["spec"]!["serviceAccountName"]!), .. others];

        accounts.ShouldBeSubsetOf(all.Where(m => m.Kind == "ServiceAccount").Select(m => m.Name));
        all.Single(m => m.Id == "RoleBinding/colo-operator-scc").Content["subjects"]!.AsArray().Select(s => (string)s!["name"]!)
            .ShouldBe(accounts, ignoreOrder: true);
        foreach (Manifest restricted in all.Where(m => m.Kind is "Deployment" or "PodTemplate"))
        {
            restricted.Content.ToJsonString().ShouldNotMatch("runAsUser|runAsGroup|fsGroup");
        }
    }

    [Fact]
    public async Task By_default_every_render_is_the_same()
    {
        // The same arguments would get the cached result.
        (await RenderAsync("--set")).ShouldBe(await RenderAsync("--set-string"));

        static async Task<string> RenderAsync(string flag) =>
            (await ColoChart.TryTemplateAsync(ColoChart.Newest, flag, "image.tag=same")).EnsureSuccess();
    }
}
