using System.Text.Json.Nodes;
using Colo.Testing;

namespace Colo.Cli.Tests;

/// <summary>The published socket follows the primary, so a guest reconnects to another agent.</summary>
[Trait("Run", "rare")]
public sealed class LocalGuestTests
{
    [Fact]
    public async Task A_guest_follows_failovers_to_the_other_agent_and_back_but_fails_after_a_forced_one()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        JsonNode volume = await local.VolumeAsync();
        string uid = $"{volume["metadata"]!["uid"]}";
        string image = $"driver=nbd,server.type=unix,server.path={volume["status"]!["endpoint"]!["unix"]},export={uid},reconnect-delay=60";
        await using RunningTool guest = RunningTool.Start("qemu-io", ["--image-opts", image]);
        (await WriteAsync(1)).ShouldContain("wrote");
        foreach ((string lost, string next) in new[] { ("node-a", "node-b"), ("node-b", "node-a") })
        {
            await RunAsync("stop-agent", lost, "--kill");
            await local.WaitAsync("--serving", "--primary", next);
            (await WriteAsync(1)).ShouldContain("wrote");
            await RunAsync("start-agent", lost);
            await local.WaitAsync("--for", "Protected");
        }

        await RunAsync("stop-agent", "node-b", "--kill");
        (await WriteAsync(2)).ShouldContain("wrote");
        await RunAsync("stop-agent", "node-a", "--kill");
        await RunAsync("start-agent", "node-b");
        await local.WaitAsync("--for", "Faulted");
        await RunAsync("failover", "--force", "--accept-data-loss", uid);

        (await WriteAsync(3)).ShouldContain("write failed: Input/output error");
        await local.ShouldReadAsync(1, "0", "4k");

        async Task RunAsync(string verb, params string[] arguments) => (await local.LocalAsync(verb, arguments)).EnsureSuccess();

        async Task<string> WriteAsync(int pattern)
        {
            int start = guest.Output.Length;
            await guest.Process.StandardInput.WriteLineAsync($"write -P {pattern} 0 4k");
            await Eventually.TrueAsync(
                () => guest.Output[start..] is var text && (text.Contains("ops/sec") || text.Contains("failed")), "the write ends");
            return guest.Output[start..];
        }
    }
}
