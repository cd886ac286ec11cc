namespace Colo.Chart.Tests.Render;

public sealed class TwoServerTests
{
    private const string Pool = "agent.pools[0].name=p,agent.pools[0].path=/p";

    [Theory]
    [InlineData("replicationNetwork=10.66.0.0/24", "--replication-network=10.66.0.0/24")]
    [InlineData("replicationNetwork=eth1,csi.enabled=false", "NET_ADMIN")]
    [InlineData("storageNodeSelector.storage=true", "--storage-node-label=storage=true", "requiredDuringSchedulingIgnoredDuringExecution")]
    [InlineData($"{Pool},agent.pools[0].overcommit=2.5,agent.pools[0].minFree=10%", "--pool-overcommit=p=2.5", "--pool-min-free=p=10%")]
    [InlineData($"{Pool},agent.pools[0].overcommit=3,agent.pools[0].minFree=0", "--pool-overcommit=p=3", "--pool-min-free=p=0")]
    public async Task Only_a_value_that_is_set_adds_its_flags(string values, params string[] expected)
    {
        string with = await WorkloadsAsync(values), without = await WorkloadsAsync("csi.enabled=false");

        expected.ShouldAllBe(text => with.Contains(text) && !without.Contains(text));
        without.ShouldNotContain("--pool-");
    }

    [Theory]
    [InlineData($"{Pool},agent.pools[0].overcommit=0.5", "the overcommit of pool p on all nodes must be a ratio from 1 to 100, but is 0.5")]
    [InlineData($"{Pool},agent.pools[0].minFree=half", "minFree")]
    [InlineData($"{Pool},agent.pools[0].type=Directory,storageNodeSelector.a=b", "no agent would start on a node outside")]
    [InlineData("replicationNetwork=10.66.0.0", "replicationNetwork")]
    [InlineData("replicationNetwork=eth1,agent.ports.link=9541", "agent.ports.link must differ")]
    public async Task A_bad_value_is_refused_with_its_cause(string values, string cause) =>
        (await ColoChart.TryTemplateAsync(ColoChart.Newest, "--set", values)).Error.ShouldContain(cause);

    private static async Task<string> WorkloadsAsync(string values) => string.Concat(
        (await ColoChart.TemplateAsync(ColoChart.Newest, "--set", values))
            .Where(manifest => manifest.Kind is "Deployment" or "DaemonSet").Select(manifest => manifest.Content.ToJsonString()));
}
