using Colo.Testing;

namespace Colo.Chaos.Tests;

/// <summary>Runs the first rounds of one seed, to show that `make chaos` works. Without root it only kills and freezes processes.</summary>
public sealed class BoundedRunTests(ITestOutputHelper output)
{
    private static readonly string Program = Path.Combine(AppContext.BaseDirectory, "colo-chaos.dll");

    [Fact, Trait("Sample", "ci")]
    public Task Whatever_happens_to_agents_operator_arbiter_links_and_disks_no_acknowledged_write_is_lost() =>
        RunAsync("--seed", "2", "--rounds", "3");

    [Fact]
    public Task With_three_copies_faults_on_one_or_two_nodes_lose_no_acknowledged_write() =>
        RunAsync("--seed", "0", "--rounds", "3", "--replicas", "3");

    private async Task RunAsync(params string[] arguments)
    {
        ToolResult result = await Tool.RunAsync("dotnet", [Program, .. arguments, "--seconds", "40"], TimeSpan.FromMinutes(8));
        output.WriteLine(result.Output);
        string wrong = string.Join(
            '\n', result.Output.Split('\n').Where(l => l.Contains("WRONG", StringComparison.Ordinal)).Append(result.Error));
        result.ExitCode.ShouldBe(0, wrong);
        result.Output.ShouldContain("writes acknowledged");
    }
}
