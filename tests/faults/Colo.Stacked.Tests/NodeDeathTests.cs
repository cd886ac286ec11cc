using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Stacked.Tests;

public sealed class NodeDeathTests(ITestOutputHelper output)
{
    private static readonly string Program = Path.Combine(AppContext.BaseDirectory, "colo-stacked.dll");

    /// <summary>The node has the primary, the leading operator, etcd's leader and all API connections. PauseRun has the checks.</summary>
    [Fact(NeedsRoot = true), Trait("Sample", "ci")]
    public async Task The_death_of_the_node_with_every_role_causes_one_failover_no_lost_write_and_no_restart()
    {
        if (!await KubePrograms.AreAvailableAsync())
        {
            throw KubePrograms.Skip();
        }

        ToolResult result = await Tool.RunAsync("dotnet", [Program, "pauses", "--cases", "2", "--runs", "1"], TimeSpan.FromMinutes(8));

        output.WriteLine(result.Output);
        result.EnsureSuccess().ShouldContain("failovers 1, restarts 0, lost 0");
    }
}
