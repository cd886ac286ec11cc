using System.Diagnostics;
using System.Text.Json.Nodes;
using Colo.Cli.Installation.Local;
using Colo.Cli.Manifests;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Cli.Tests;

/// <summary>Uses real agents, a real control loop and third-party clients.</summary>
public sealed class LocalTests
{
    [Fact, Trait("Run", "rare")]
    public async Task A_dead_primary_is_followed_within_the_heartbeat_timeout_and_taken_in_again_when_it_returns()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        await local.WriteAsync(0x5a, "1M", "8M");

        (await local.LocalAsync("stop-agent", "node-a", "--kill")).EnsureSuccess();
        await local.WaitAsync("--serving", "--primary", "node-b");

        (await local.StatusAsync("term")).ShouldBe("2");
        await local.ShouldReadAsync(0x5a, "1M", "8M");
        await local.WriteAsync(0x77, "16M", "1M");
        (await local.LocalAsync("start-agent", "node-a")).EnsureSuccess();
        await local.WaitAsync("--for", "Protected", "--primary", "node-b");
        (await local.LocalAsync("checkpoint")).EnsureSuccess();
        await ReplicasShouldBeEqualAsync(local);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_reconnecting_guest_gets_no_error_from_a_requested_failover()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        JsonNode volume = await local.VolumeAsync();
        string image = $"driver=nbd,server.type=unix,server.path={volume["status"]!["endpoint"]!["unix"]},"
            + $"export={volume["metadata"]!["uid"]},reconnect-delay=60";
        using Process guest = Process.Start(new ProcessStartInfo("qemu-io", ["--image-opts", image])
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            UseShellExecute = false,
        })!;
        await using StreamWriter commands = guest.StandardInput;
        await WriteAsync(1);

        Task<ToolResult> failover = local.LocalAsync("failover");
        while (!failover.IsCompleted)
        {
            await WriteAsync(2);
        }

        (await failover).EnsureSuccess();
        await WriteAsync(3);
        await local.WaitAsync("--serving", "--primary", "node-b");
        await local.ShouldReadAsync(3, "0", "4k");

        async Task WriteAsync(int pattern)
        {
            await commands.WriteLineAsync($"write -P {pattern} 0 4k");
            (await guest.StandardOutput.ReadLineAsync()).ShouldNotBeNull().ShouldContain("wrote 4096/4096");
            await guest.StandardOutput.ReadLineAsync(); // the timing
        }
    }

    [Fact]
    public void A_trailing_slash_names_the_same_installation() =>
        new LocalLayout("/srv/colo//").ShouldBeEquivalentTo(new LocalLayout("/srv/colo"));

    [Fact]
    public async Task A_switchover_changes_the_roles_and_loses_nothing_and_the_guest_stays_connected()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        string address = await local.GuestUriAsync();
        await local.WriteAsync(0x21, "8M", "4M");
        await using GuestWriter guest = GuestWriter.Start(address, new() { Reconnect = false, ThinkTime = TimeSpan.FromMilliseconds(2) });
        await guest.WaitForWritesAsync(10);

        (await local.LocalAsync("switchover")).EnsureSuccess();

        await guest.VerifyAsync();
        (await local.StatusAsync("currentPrimary")).ShouldBe("node-b");
        (await local.GuestUriAsync()).ShouldBe(address);
        await local.ShouldReadAsync(0x21, "8M", "4M");
        await local.WaitAsync("--for", "Protected", "--primary", "node-b");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_frozen_primary_is_followed_and_does_no_harm_when_it_wakes()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        await local.WriteAsync(0x11, "0", "1M");

        await local.SignalAgentAsync("node-a", "STOP");
        await local.WaitAsync("--serving", "--primary", "node-b");
        await local.WriteAsync(0x22, "0", "1M");
        await local.SignalAgentAsync("node-a", "CONT");

        await local.WaitAsync("--for", "Protected", "--primary", "node-b");
        await local.ShouldReadAsync(0x22, "0", "1M");
        (await local.LocalAsync("checkpoint")).EnsureSuccess();
        await ReplicasShouldBeEqualAsync(local);
    }

    [Fact, Trait("Run", "rare")]
    public async Task Two_up_at_the_same_time_keep_the_volumes_of_both()
    {
        await using LocalInstallation local = new();
        string[] names = ["one", "two"];

        ToolResult[] results = await Task.WhenAll(names.Select(async name =>
        {
            string manifest = $"{local.State}.{name}.yaml";
            await File.WriteAllTextAsync(manifest, $$"""
                apiVersion: colo.dev/v1alpha1
                kind: ReplicatedVolume
                metadata: {name: {{name}}}
                spec: {size: 8Mi}
                """);
            return await local.LocalAsync("up", "-f", manifest);
        }));

        results.ShouldAllBe(r => r.ExitCode == 0, string.Concat(results.Select(r => r.Error)));
        foreach (string name in names)
        {
            (await local.LocalAsync("status", name)).EnsureSuccess();
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_killed_control_loop_stops_no_guest_and_the_next_one_takes_over_where_it_was()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        string uri = await local.GuestUriAsync();
        await local.SignalLoopAsync("KILL");

        await LocalInstallation.WriteToAsync(uri, 0x55, "0", "1M");
        ToolResult blind = await local.LocalAsync("status");
        blind.ExitCode.ShouldBe(4);
        blind.Error.ShouldContain("control loop does not run");
        (await local.LocalAsync("stop-agent", "node-a", "--kill")).EnsureSuccess();
        (await local.LocalAsync("up", "--timeout", "0s")).ExitCode.ShouldBeOneOf(0, 3);

        await local.WaitAsync("--for", "Protected");
        await local.ShouldReadAsync(0x55, "0", "1M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task With_restart_agents_a_dead_agent_is_started_again_and_the_volume_is_protected_by_itself()
    {
        await using LocalInstallation local = new();
        await local.UpAsync("", "--restart-agents");
        await local.WriteAsync(0x3c, "0", "1M");

        string before = local.AgentPid("node-a"), uri = await local.GuestUriAsync();
        await local.SignalAgentAsync("node-a", "KILL");

        await Eventually.TrueAsync(() => local.AgentPid("node-a") != before, "a new agent was started");
        // The status may still be the one from before the kill.
        await Eventually.TrueAsync(async () => (await Tool.RunAsync("nbdinfo", "--size", uri)).ExitCode == 0, "a node serves again");
        await local.WaitAsync("--for", "Protected");
        await local.ShouldReadAsync(0x3c, "0", "1M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task With_a_manual_policy_nothing_is_promoted_until_a_user_requests_it()
    {
        await using LocalInstallation local = new();
        await local.UpAsync("  failover: {policy: Manual, heartbeatTimeout: 500ms}");
        await local.WriteAsync(0x33, "0", "1M");

        (await local.LocalAsync("stop-agent", "node-a", "--kill")).EnsureSuccess();
        await local.WaitAsync("--for", "Faulted");
        (await local.StatusAsync("message")).ShouldContain("Manual");
        (await local.StatusAsync("term")).ShouldBe("1");
        (await local.LocalAsync("failover")).EnsureSuccess();

        (await local.StatusAsync("currentPrimary")).ShouldBe("node-b");
        await local.ShouldReadAsync(0x33, "0", "1M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_stale_secondary_is_not_promoted_unless_forced_with_the_right_UID()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        (await local.LocalAsync("stop-agent", "node-b", "--kill")).EnsureSuccess();
        await local.WriteAsync(0x44, "0", "1M");
        await Eventually.TrueAsync(async () => await local.StatusAsync("secondaryState") == "Stale", "the record says Stale");
        (await local.LocalAsync("stop-agent", "node-a", "--kill")).EnsureSuccess();
        (await local.LocalAsync("start-agent", "node-b")).EnsureSuccess();
        await local.WaitAsync("--for", "Faulted");

        ToolResult refused = await local.LocalAsync("failover");
        ToolResult wrongUid = await local.LocalAsync("failover", "--force", "--accept-data-loss", "another");

        refused.ExitCode.ShouldBe(1);
        refused.Error.ShouldContain("Stale");
        wrongUid.ExitCode.ShouldBe(1);
        wrongUid.Error.ShouldContain("'another' is not the UID of disk");
        (await local.StatusAsync("term")).ShouldBe("1");

        string uid = (await local.VolumeAsync())["metadata"]!["uid"]!.ToString();
        (await local.LocalAsync("failover", "--force", "--accept-data-loss", uid)).EnsureSuccess();
        (await local.StatusAsync("currentPrimary")).ShouldBe("node-b");
        await local.ShouldReadAsync(0x00, "0", "1M");
    }

    [Fact]
    public async Task Down_keeps_the_data_and_both_copies_in_sync_unless_it_is_told_to_delete()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        await local.WriteAsync(0x66, "3M", "2M");
        string uid = (await local.VolumeAsync())["metadata"]!["uid"]!.ToString();

        (await local.LocalAsync("down", "--keep-data", "--delete-data")).Error.ShouldContain("exclude each other");
        (await local.LocalAsync("down")).EnsureSuccess();
        (await local.LocalAsync("down", "--keep-data")).EnsureSuccess();
        (await local.LocalAsync("status")).ExitCode.ShouldBe(4);
        new VolumeRecordFile(new LocalLayout(local.State).Records, uid).Read()!.SecondaryState.ShouldBe(SecondaryState.InSync);
        (await local.LocalAsync("up")).EnsureSuccess();

        (await local.VolumeAsync())["metadata"]!["uid"]!.ToString().ShouldBe(uid);
        await local.ShouldReadAsync(0x66, "3M", "2M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task Up_reports_a_node_that_cannot_start_and_the_other_takes_over()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        await local.SignalLoopAsync("KILL");
        (await local.LocalAsync("stop-agent", "node-a", "--kill")).EnsureSuccess();
        string pool = new LocalLayout(local.State).Pool("node-a", "default");
        Directory.Delete(pool, recursive: true);
        await File.WriteAllTextAsync(pool, "not a directory");

        ToolResult up = await local.LocalAsync("up");

        up.ExitCode.ShouldBe(1);
        up.Error.ShouldContain(pool);
        await local.WaitAsync("--serving", "--primary", "node-b");
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_agent_starts_on_a_pool_that_is_a_broken_link_and_names_its_target()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        (await local.LocalAsync("stop-agent", "node-b", "--kill")).EnsureSuccess();
        LocalLayout layout = new(local.State);
        Directory.Delete(layout.Pool("node-b", "default"), recursive: true);
        Directory.CreateSymbolicLink(layout.Pool("node-b", "default"), "/no/such/disk");

        (await local.LocalAsync("start-agent", "node-b")).EnsureSuccess();

        await Eventually.TrueAsync(
            () => File.ReadAllText(layout.AgentLog("node-b")).Contains("is a symbolic link to /no/such/disk", StringComparison.Ordinal),
            "the agent names the link's target");
    }

    [Fact, Trait("Run", "rare")]
    public async Task No_empty_volume_replaces_one_whose_state_file_is_lost_or_whose_record_and_pools_are_missing()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();
        (await local.LocalAsync("down", "--keep-data")).EnsureSuccess();
        LocalLayout layout = new(local.State);

        File.Move(layout.State, local.Manifest + ".state");
        (await local.LocalAsync("up", "-f", local.Manifest)).Error.ShouldContain("state.json is missing");
        File.Move(local.Manifest + ".state", layout.State);

        Array.ForEach([layout.Records, layout.Node("node-a"), layout.Node("node-b")], path => Directory.Delete(path, recursive: true));
        await local.LocalAsync("up", "--timeout", "0s");
        await Eventually.TrueAsync(
            async () => (await local.LocalAsync("status", "-o", "json")).Output.Contains("Check that the pools are mounted"),
            "the status asks for the pools");
    }

    [Fact]
    public async Task Two_volumes_of_one_file_live_side_by_side_and_deleting_the_data_leaves_nothing()
    {
        LocalInstallation local = new();
        await using (local)
        {
            await local.UpAsync("""
                  failover: {heartbeatTimeout: 1s}
                ---
                apiVersion: colo.dev/v1alpha1
                kind: ReplicatedVolume
                metadata: {name: logs}
                spec: {size: 32Mi, buffer: {medium: Disk, sizeLimit: 16Mi}, checkpoint: {interval: 0s}, placement: {primaryNode: node-b}}
                """);

            string yaml = (await local.LocalAsync("status", "-o", "yaml")).EnsureSuccess();
            IReadOnlyList<ReplicatedVolume> volumes = VolumeManifest.Parse(yaml).Volumes;

            volumes.Select(v => v.Metadata.Name).ShouldBe(["disk", "logs"], ignoreOrder: true);
            ToolResult unnamed = await local.LocalAsync("checkpoint");
            unnamed.ExitCode.ShouldBe(1);
            unnamed.Error.ShouldContain("which volume?");
            (await local.LocalAsync("checkpoint", "logs")).EnsureSuccess();
        }

        Directory.Exists(local.State).ShouldBeFalse();
    }

    [Fact, Trait("Run", "rare")]
    public async Task On_a_terminal_the_status_is_coloured_and_watching_it_redraws_in_place_until_CtrlC()
    {
        await using LocalInstallation local = new();
        await local.UpAsync();

        (await local.LocalAsync("status")).EnsureSuccess().ShouldNotContain("\e");
        (await Pty.RunAsync(local.CommandLine("status"))).EnsureSuccess().ShouldContain("\e[1;38;5;2mProtected");
        (await Pty.RunAsync(local.CommandLine("status"), new Dictionary<string, string>(StringComparer.Ordinal) { ["NO_COLOR"] = "1" }))
            .EnsureSuccess().ShouldNotContain("38;5;");

        await using RunningTool terminal = Pty.Start(local.CommandLine("status --watch"));
        await Eventually.TrueAsync(() => terminal.Output.Contains("Protected", StringComparison.Ordinal), "the volume is drawn");
        (await local.LocalAsync("stop-agent", "node-b")).EnsureSuccess();
        await Eventually.TrueAsync(() => terminal.Output.Contains("Unreachable", StringComparison.Ordinal), "the change is drawn");
        await Pty.PressCtrlCAsync(terminal);
        ToolResult ended = await terminal.WaitAsync();

        ended.ExitCode.ShouldBe(0, ended.Output + ended.Error);
        ended.Output.ShouldContain("\e[?1049h");
        ended.Output[ended.Output.LastIndexOf("\e[?1049l", StringComparison.Ordinal)..].ShouldContain("Unreachable");
    }

    private static async Task ReplicasShouldBeEqualAsync(LocalInstallation local)
    {
        JsonNode endpoint = (await local.VolumeAsync())["status"]!["endpoint"]!;
        ToolResult compare = await Tool.RunAsync(
            "qemu-img", "compare", "-f", "raw", "-F", "raw", endpoint["uri"]!.ToString(), endpoint["secondaryUri"]!.ToString());
        compare.ExitCode.ShouldBe(0, compare.Output + compare.Error);
    }
}
