using Colo.Testing;

namespace Colo.Architecture.Tests;

/// <summary>Runs eng/debian-mirror.sh with the real apt on sources of its own. apt only reads them, and contacts no server.</summary>
public sealed class DebianMirrorTests
{
    private const string OneLine = """
        # deb http://disabled.example/debian bookworm-updates main
        deb [arch=amd64,arm64] http://vendor.example/prod bookworm main
        deb http://main.example/debian/ bookworm main
        deb http://main.example/debian/ bookworm-updates main
        deb http://security.example/updates bookworm-security main
        """;

    private const string Deb822 = """
        Types: deb
        URIs: http://security.example/updates
        Suites: trixie-security
        Components: main

        Types: deb
        URIs: http://main.example/debian
        Suites: trixie
        Components: main
        """;

    [Theory]
    [InlineData("debian.list", OneLine)]
    [InlineData("debian.sources", Deb822)]
    public async Task The_servers_come_from_the_apt_sources(string file, string sources) =>
        (await RunAsync(file, sources)).EnsureSuccess().ShouldBe("http://main.example/debian\nhttp://security.example/updates\n");

    [Fact]
    public async Task The_variable_replaces_both_servers() =>
        (await RunAsync("debian.list", OneLine, "http://own.example/debian/")).EnsureSuccess()
            .ShouldBe("http://own.example/debian\nhttp://own.example/debian-security\n");

    [Fact]
    public async Task The_sources_of_another_distribution_are_an_error_that_names_the_variable()
    {
        ToolResult result = await RunAsync("ubuntu.list", "deb http://other.example/ubuntu noble-updates main");

        result.ExitCode.ShouldNotBe(0);
        result.Output.ShouldBeEmpty();
        result.Error.ShouldContain("DEBIAN_MIRROR");
    }

    private static async Task<ToolResult> RunAsync(string file, string sources, string variable = "")
    {
        using TempDirectory root = new();
        return await Tool.BashAsync(
            $$"""
            cd '{{root.Path}}'
            mkdir -p etc/apt/sources.list.d var/lib/apt/lists
            echo '{{sources}}' >etc/apt/sources.list.d/{{file}}
            echo "Dir \"$PWD\";" >apt.conf
            export APT_CONFIG=$PWD/apt.conf DEBIAN_MIRROR={{variable}}
            '{{Repository.Root}}/eng/debian-mirror.sh'
            '{{Repository.Root}}/eng/debian-mirror.sh' security
            """);
    }
}
