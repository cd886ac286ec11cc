using Colo.Testing;

namespace Colo.Architecture.Tests;

/// <summary>Runs `make images` with a shell function in place of docker, because the tests reach no registry.</summary>
public sealed class ReleaseImageTests
{
    private static readonly string Digest = "sha256:" + new string('a', 64);

    [Fact]
    public async Task All_images_are_built_in_images_that_are_pinned_by_digest()
    {
        string[] builds = Builds((await MakeImagesAsync($"echo '\"{Digest}\"'", "SDK_IMAGE=sdk:10")).EnsureSuccess());

        builds.Select(build => build.Split(' ')[2]).ShouldBe(["operator", "agent", "vm"]);
        foreach (string build in builds)
        {
            build.ShouldMatch($@"--build-arg SDK_IMAGE=sdk:10@{Digest} --build-arg BUILD_IMAGE=\S+@sha256:");
        }
    }

    [Fact]
    public async Task The_version_of_QEMU_is_pinned_and_can_be_replaced()
    {
        string recipe = await File.ReadAllTextAsync(Path.Combine(Repository.Root, "eng/release/debian.sh"));
        recipe.ShouldMatch(@"qemu=\$\{QEMU_VERSION:-1:1[1-9]\.[^*\s]+\}");
        recipe.ShouldContain("qemu-system-x86=$qemu");

        string output = (await MakeImagesAsync("false", "QEMU_VERSION=1:12")).EnsureSuccess();

        Builds(output)[^1].ShouldContain("--build-arg QEMU_VERSION=1:12 ");
    }

    [Fact]
    public async Task No_image_is_built_if_a_digest_cannot_be_resolved()
    {
        ToolResult result = await MakeImagesAsync("false", "SDK_IMAGE=sdk:10");

        result.ExitCode.ShouldNotBe(0);
        result.Error.ShouldContain("cannot resolve the digest");
        Builds(result.Output).ShouldBeEmpty();
    }

    [Fact]
    public void The_Dockerfile_runs_only_the_scripts_of_the_release()
    {
        string[] commands =
            [.. File.ReadLines(Path.Combine(Repository.Root, "Dockerfile")).Where(l => l.StartsWith("RUN ", StringComparison.Ordinal))];

        commands.ShouldNotBeEmpty();
        foreach (string command in commands)
        {
            command.ShouldMatch(@"eng/(deps\.sh release|release/(debian|programs)\.sh)");
        }
    }

    private static string[] Builds(string output) => [.. output.Split('\n').Where(l => l.StartsWith("build ", StringComparison.Ordinal))];

    private static Task<ToolResult> MakeImagesAsync(string inspect, string variables) => Tool.BashAsync(
        $$"""
        docker() { if [[ $1 == buildx ]]; then {{inspect}}; else echo "$@"; fi; }
        export -f docker
        REPOSITORY=example TAG=1 {{variables}} '{{Repository.Root}}/eng/images.sh'
        """);
}
