using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Fuse.Tests;

public sealed class KeeperUsageTests
{
    [Theory]
    [InlineData(0, "--help")]
    [InlineData(0, "tools", "-h")]
    [InlineData(2, "--socket")]
    [InlineData(2, "tools")]
    [InlineData(2, "socket", "10248", "6m")]
    public async Task An_option_or_a_wrong_argument_prints_the_usage(int exitCode, params string[] arguments)
    {
        ToolResult result = await Tool.RunAsync(Built.Program("Colo.Keeper", "colo-keeper"), arguments);

        result.ExitCode.ShouldBe(exitCode);
        (exitCode == 0 ? result.Output : result.Error).ShouldContain("colo-keeper tools SOCKET");
    }
}
