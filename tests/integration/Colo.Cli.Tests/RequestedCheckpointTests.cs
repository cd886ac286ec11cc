using System.Text.Json.Nodes;
using Colo.Cli.Installation.Local;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Cli.Tests;

public sealed class RequestedCheckpointTests
{
    [Fact]
    public async Task A_checkpoint_of_a_volume_with_a_minimal_spec_is_one_to_which_a_forced_failover_returns()
    {
        using TempDirectory directory = new(onTmpfs: true);
        string manifest = directory.File("volume.yaml");
        await File.WriteAllTextAsync(
            manifest,
            "{apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolume, metadata: {name: disk}, "
            + "spec: {size: 16Mi, failover: {policy: Manual}}}");
        try
        {
            (await LocalAsync("up", "-f", manifest)).EnsureSuccess();
            await DiskAsync("write -P 1 0 1M");

            ToolResult refused = await LocalAsync("checkpoint", "--keep-spec");
            refused.ExitCode.ShouldBe(1);
            refused.Error.ShouldContain("takes no checkpoints");

            ToolResult checkpoint = await LocalAsync("checkpoint");

            checkpoint.EnsureSuccess();
            checkpoint.Error.ShouldContain("spec.checkpoint.interval is now 0s");
            await DiskAsync("write -P 2 0 1M");

            ControlClient loop = new(new LocalLayout(directory.File("state")));
            foreach (string invalid in (string[])["{\"spec\": {\"replicas\": 7}}", "{\"spec\": {\"size\": \"banana\"}}"])
            {
                ControlRequest patch = new(ControlVerb.PatchVolume) { Patch = JsonNode.Parse(invalid)!.AsObject() };
                (await Should.ThrowAsync<CommandException>(loop.SendAsync(patch, CancellationToken.None))).Code.ShouldBe(ExitCode.Failed);
            }

            // This restarts the control loop, which must have stored the spec.
            (await LocalAsync("up")).EnsureSuccess();
            (await LocalAsync("stop-agent", "node-a", "--kill")).EnsureSuccess();
            await Eventually.TrueAsync(
                async () => (bool?)(await StatusAsync())["status"]!["replicas"]![0]!["online"] == false, "the primary is unreachable");
            string uid = (string)(await StatusAsync())["metadata"]!["uid"]!;

            (await LocalAsync("failover", "--recovery-point", "LastCheckpoint", "--force", "--accept-data-loss", uid)).EnsureSuccess();

            (await LocalAsync("wait", "--serving", "--primary", "node-b")).EnsureSuccess();
            await DiskAsync("read -P 1 0 1M");
        }
        finally
        {
            await LocalAsync("down", "--delete-data");
        }

        Task<ToolResult> LocalAsync(params string[] arguments) =>
            Tool.RunAsync(Built.Program("Colo.Cli", "coloctl"), ["local", "--dir", directory.File("state"), .. arguments]);

        async Task<JsonNode> StatusAsync() => JsonNode.Parse((await LocalAsync("status", "-o", "json")).EnsureSuccess())!;

        async Task DiskAsync(string command) =>
            (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", command, (string)(await StatusAsync())["status"]!["endpoint"]!["uri"]!))
            .EnsureSuccess();
    }
}
