using Colo.Testing;

namespace Colo.Chaos.Tests;

/// <summary>Runs the first rounds of one seed, to show that `make chaos` works. Without root it only kills and freezes processes.</summary>
public sealed class BoundedRunTests(ITestOutputHelper output)
{
    private static readonly string Program = Path.Combine(AppContext.BaseDirectory, "colo-chaos.dll");

    [Fact, Trait("Sample", "ci")]
    public async Task Whatever_happens_to_agents_operator_arbiter_links_and_disks_no_acknowledged_write_is_lost()
    {
        ToolResult result = await Tool.RunAsync(
            "dotnet", [Program, "--seed", "2", "--rounds", "3", "--seconds", "40"], TimeSpan.FromMinutes(8));
        output.WriteLine(result.Output);
        string wrong = string.Join(
            '\n', result.Output.Split('\n').Where(l => l.Contains("WRONG", StringComparison.Ordinal)).Append(result.Error));
        result.ExitCode.ShouldBe(0, wrong);
        result.Output.ShouldContain("writes acknowledged");
    }
}
