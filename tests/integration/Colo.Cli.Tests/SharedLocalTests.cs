using Colo.Cli.Installation;
using Colo.Cli.Installation.Local;
using Colo.Testing;

namespace Colo.Cli.Tests;

/// <summary>Tests of `coloctl local` that leave both agents running and their roles unchanged. They share one installation.</summary>
public sealed class SharedLocalTests(SharedLocalTests.Installation shared) : IClassFixture<SharedLocalTests.Installation>, IAsyncLifetime
{
    private readonly LocalInstallation local = shared.Local;

    public async ValueTask InitializeAsync() => await local.WaitAsync("--for", "Protected");

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    [Fact]
    public async Task An_up_that_cannot_save_leaves_a_control_loop_running()
    {
        DirectoryInfo obstacle = Directory.CreateDirectory(new LocalLayout(local.State).State + ".new");

        (await local.LocalAsync("up")).ExitCode.ShouldNotBe(0);

        obstacle.Delete();
        await local.WaitAsync("--for", "Protected");
    }

    [Fact]
    public async Task A_request_that_has_waited_too_long_in_the_socket_is_refused()
    {
        ControlRequest old = new(ControlVerb.Request) { Request = VolumeRequest.Checkpoint(), SentAt = DateTimeOffset.UnixEpoch };

        CommandException refusal =
            await Should.ThrowAsync<CommandException>(() => new ControlClient(new(local.State)).SendAsync(old, CancellationToken.None));

        refusal.Message.ShouldContain("expired before the control loop read it");
    }

    [Fact]
    public async Task A_request_without_waiting_is_carried_out_and_its_event_is_listed()
    {
        (await local.LocalAsync("resync", "--node", "node-b", "--wait=false")).EnsureSuccess().ShouldBe("resync of disk is requested\n");

        await Eventually.TrueAsync(
            async () => (await local.LocalAsync("events", "disk")).EnsureSuccess().Contains("Syncing", StringComparison.Ordinal),
            "the resync has begun");
        (await local.LocalAsync("events", "other")).ExitCode.ShouldBe(2);
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_up_takes_over_from_one_in_the_foreground()
    {
        LocalLayout layout = new(local.State);
        await new BackgroundProcess(layout.ControlPid, layout.ControlLog).StopAsync(TimeSpan.FromSeconds(10), CancellationToken.None);
        Task<ToolResult> foreground = local.LocalAsync("up", "--foreground");
        await Eventually.TrueAsync(() => File.Exists(layout.ControlSocket), "the loop runs in the foreground");

        (await local.LocalAsync("up")).EnsureSuccess();

        await foreground;
        await local.WriteAsync(1, "0", "4k");
    }

    [Fact]
    public async Task A_volume_grows_but_neither_shrinks_nor_outgrows_its_pool()
    {
        ToolResult tooLarge = await UpAsync("64Ti");
        tooLarge.ExitCode.ShouldBe(1);
        tooLarge.Error.ShouldContain("cannot grow to 64Ti, because the pool on node-a has room for");

        (await UpAsync("128Mi")).EnsureSuccess();
        (await local.StatusAsync("size")).ShouldBe("128Mi");
        await local.WriteAsync(1, "127M", "4k");

        ToolResult smaller = await UpAsync("96Mi");
        smaller.ExitCode.ShouldBe(2);
        smaller.Error.ShouldContain("spec.size cannot be set below the size of the disk");

        async Task<ToolResult> UpAsync(string size)
        {
            string manifest = local.Manifest + ".resized.yaml";
            await File.WriteAllTextAsync(
                manifest, (await File.ReadAllTextAsync(local.Manifest)).Replace("size: 64Mi", $"size: {size}", StringComparison.Ordinal));
            return await local.LocalAsync("up", "-f", manifest);
        }
    }

    /// <summary>Every user of the machine can connect to a port, whatever the modes of the directories.</summary>
    [Fact]
    public async Task No_port_of_an_agent_leads_to_a_disk()
    {
        string listeners = (await Tool.RunAsync("ss", "-Hltnp")).EnsureSuccess();
        foreach (string node in new[] { "node-a", "node-b" })
        {
            string agent = $"pid={local.AgentPid(node).Split(' ')[0].Trim()},";
            string metrics = listeners.Split('\n').Where(l => l.Contains(agent, StringComparison.Ordinal)).ShouldHaveSingleItem();
            using HttpClient http = new();
            string address = metrics.Split(' ', StringSplitOptions.RemoveEmptyEntries)[3];
            (await http.GetStringAsync($"http://{address}/metrics")).ShouldContain("colo_");
        }
    }

    [Fact]
    public async Task Verify_reports_by_its_exit_code_whether_the_copies_differed()
    {
        await local.WriteAsync(0x61, "0", "8M");
        ToolResult equal = await local.LocalAsync("verify");
        equal.ExitCode.ShouldBe(0, equal.Error);
        equal.Output.ShouldContain("verify of disk: both copies are equal");

        string disk = Directory.EnumerateFiles(Path.Combine(local.State, "node-b"), "disk.raw", SearchOption.AllDirectories).Single();
        Divergence.Cause(disk);

        ToolResult different = await local.LocalAsync("verify", "disk");
        different.ExitCode.ShouldBe(5, different.Output + different.Error);
        different.Output.ShouldContain("64.0 KiB differed and were copied from the primary");
        (await local.LocalAsync("status")).EnsureSuccess().ShouldContain("64.0 KiB differed");
        different.Error.ShouldContain("(offset+length: 0+4096)");
        (await local.LocalAsync("verify", "disk", "--keep", "primary")).EnsureSuccess()
            .ShouldContain("kept the primary's version of 4.0 KiB");
        await Eventually.TrueAsync(
            async () => !(await local.LocalAsync("status")).EnsureSuccess().Contains("Differences", StringComparison.Ordinal),
            "it is settled");
        (await local.LocalAsync("verify")).ExitCode.ShouldBe(0);
        (await local.LocalAsync("resync", "--node", "node-b")).EnsureSuccess().ShouldContain("full resync");
        await local.WaitAsync("--for", "Protected");
    }

    public sealed class Installation : IAsyncLifetime
    {
        internal LocalInstallation Local { get; } = new();

        public async ValueTask InitializeAsync() => await Local.UpAsync("  failover: {policy: Manual, heartbeatTimeout: 30s}");

        public ValueTask DisposeAsync() => Local.DisposeAsync();
    }
}
