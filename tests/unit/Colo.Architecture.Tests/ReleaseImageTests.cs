using Colo.Testing;

namespace Colo.Architecture.Tests;

/// <summary>Runs `make images` with a shell function in place of docker, because the tests reach no registry.</summary>
public sealed class ReleaseImageTests
{
    private static readonly string Digest = "sha256:" + new string('a', 64);

    [Fact]
    public async Task All_images_are_built_from_base_images_that_are_pinned_by_digest()
    {
        string[] builds = Builds((await MakeImagesAsync($"echo '\"{Digest}\"'")).EnsureSuccess());

        builds.Select(build => build.Split(' ')[2]).ShouldBe(["operator", "agent", "vm"]);
        foreach (string build in builds)
        {
            build.ShouldMatch($@"--build-arg SDK_IMAGE=\S+@{Digest} --build-arg RUNTIME_IMAGE=\S+@{Digest} ");
            build.ShouldMatch($@"--build-arg AGENT_RUNTIME_IMAGE=\S+@{Digest} --build-arg VM_BASE_IMAGE=\S+@{Digest} ");
        }
    }

    [Fact]
    public async Task The_version_of_QEMU_is_pinned_and_can_be_replaced()
    {
        string dockerfile = await File.ReadAllTextAsync(Path.Combine(Repository.Root, "Dockerfile"));
        dockerfile.ShouldMatch(@"(?m)^ARG QEMU_VERSION=1:1[1-9]\.[^*\s]+$");
        dockerfile.ShouldContain("qemu-system-x86=$QEMU_VERSION");

        string output = (await MakeImagesAsync($"echo '\"{Digest}\"'", "QEMU_VERSION=1:12")).EnsureSuccess();

        Builds(output)[^1].ShouldContain("--build-arg QEMU_VERSION=1:12 ");
    }

    [Fact]
    public async Task No_image_is_built_if_a_digest_cannot_be_resolved()
    {
        ToolResult result = await MakeImagesAsync("false");

        result.ExitCode.ShouldNotBe(0);
        result.Error.ShouldContain("cannot resolve the digest");
        Builds(result.Output).ShouldBeEmpty();
    }

    private static string[] Builds(string output) => [.. output.Split('\n').Where(l => l.StartsWith("build ", StringComparison.Ordinal))];

    private static Task<ToolResult> MakeImagesAsync(string inspect, string variables = "") => Tool.BashAsync(
        $$"""
        docker() { if [[ $1 == buildx ]]; then {{inspect}}; else echo "$@"; fi; }
        export -f docker
        REPOSITORY=example TAG=1 {{variables}} '{{Repository.Root}}/eng/images.sh'
        """);
}
