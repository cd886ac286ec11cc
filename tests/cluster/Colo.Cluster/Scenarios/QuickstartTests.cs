using Colo.Cluster.Lab;

namespace Colo.Cluster.Scenarios;

/// <summary>Runs the commands of docs/quickstart.md. eng/e2e.sh has loaded Debian's PostgreSQL under the name of the page's image.</summary>
public sealed class QuickstartTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public async Task Claim_of_the_quickstart_keeps_its_row_and_prints_what_the_page_shows()
    {
        PageSections page = new("../quickstart.md");
        try
        {
            await page.CheckAsync("1. Start PostgreSQL");
            string node = await Cluster.Kubectl.OutputAsync("get", "pod", "postgres-0", "-o=jsonpath={.spec.nodeName}");
            await Cluster.NodeOf(node.Trim()).KillAsync();
            await page.CheckAsync("2. Lose the node");
        }
        finally
        {
            await Cluster.HealthyAsync();
            await page.CheckAsync("3. Clean up");
        }
    }
}
