using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Site;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Operator.Tests.Vms;

public sealed class SiteTests(VmCluster vms) : IClassFixture<VmCluster>, IAsyncDisposable
{
    private readonly List<FakeKeeper> keepers = [];
    private readonly Dictionary<string, string> uids = new(StringComparer.Ordinal);

    /// <param name="nodes">One letter a node: it still runs (u), has rebooted (r), or is down (d).</param>
    [Theory]
    [InlineData("uuu", 60, false)]
    [InlineData("udd", 60, false)]
    [InlineData("ruu", 60, false)]
    [InlineData("rud", 60, false)]
    [InlineData("rdd", 0, true)]
    [InlineData("rru", 0, true)]
    [InlineData("uuu", 660, true)]
    [InlineData("ddd", 660, false)]
    public void A_shutdown_is_over_when_most_running_nodes_have_rebooted_or_its_time_has_passed(string nodes, int seconds, bool isOver)
    {
        SiteShutdown request = new(
            Duration.FromSeconds(60), Duration.FromSeconds(600), default, new Dictionary<string, string>(StringComparer.Ordinal));

        SiteController.IsOver(request, TimeSpan.FromSeconds(seconds), [.. nodes.Select(node => new SiteNode("", node != 'd', node == 'r'))])
            .ShouldBe(isOver);
    }

    [Fact]
    public async Task The_vms_stop_in_order_and_boot_in_order_when_the_nodes_have_rebooted()
    {
        await RebootAsync("a", "b");
        await CreateAsync("idle", ", 'running': false");
        await CreateAsync("dc", ", 'startOrder': 1");
        await CreateAsync("web", ", 'shutdownTimeout': '2s'");
        await BootInOrderAsync(ignoresShutdown: true);

        ToolResult result = await SiteAsync("shutdown", "--deadline=90s");

        result.ExitCode.ShouldBe(7, result.Output + result.Error);
        result.Output.ShouldContain($"lost power before they had shut down: {vms.Cluster.Namespace}/web\n");
        result.Output.ShouldContain("cleanly: 1 of 2. Volumes in sync: 3 of 3");
        (VmStop first, VmStop last) = (await StoppedAsync("web"), await StoppedAsync("dc"));
        (first.IsForced, last.IsForced, first.Time < last.Time).ShouldBe((true, false, true));
        (await vms.Operator.GetAsync("/metrics")).ShouldContain("colo_site_shut_down 1");
        (await ColoctlAsync("status", "-n", vms.Cluster.Namespace)).Output.ShouldContain("The site is shut down");

        // The operator loses its power too. A PriorityClass that does not exist must not keep the VMs down.
        await vms.Operator.DisposeAsync();
        await RebootAsync("a", "b");
        vms.StartOperator("colo-vm:1", "--vm-priority-class=deleted");

        await BootInOrderAsync(ignoresShutdown: false);
        (await vms.StatusAsync("idle", _ => true, "has a status")).Record.Term.ShouldBe(0);
        ((int)(await vms.SendAsync(HttpMethod.Get, $"{vms.Vms}/dc"))["metadata"]!["generation"]!).ShouldBe(1);

        (await SiteAsync("shutdown", "--deadline=90s", "--wait=false")).EnsureSuccess();
        await StoppedAsync("dc");
        (await SiteAsync("start")).EnsureSuccess().ShouldContain("The site starts");
        await vms.StatusAsync("dc", s => s.Record.Primary is not null, "boots");
        (await SiteAsync("start")).EnsureSuccess().ShouldContain("is not shut down");
        vms.Operator.Log.ShouldNotContain("orbidden");
    }

    [Theory]
    [InlineData("shutdown", "--deadline")]
    [InlineData("shutdown --deadline=soon", "--deadline: 'soon' is not a duration")]
    [InlineData("shutdown --deadline=2s", "--deadline: 2s is not between 10s and")]
    public async Task A_bad_deadline_is_rejected(string arguments, string error)
    {
        ToolResult result = await SiteAsync(arguments.Split(' '));

        result.ExitCode.ShouldBe(2);
        result.Error.ShouldContain(error);
    }

    public async ValueTask DisposeAsync()
    {
        foreach (FakeKeeper keeper in keepers)
        {
            await keeper.DisposeAsync();
        }
    }

    private async Task BootInOrderAsync(bool ignoresShutdown)
    {
        FakeKeeper first = new(await DirectoryOfAsync("dc"));
        keepers.Add(first);
        await vms.StatusAsync("dc", s => s.Phase == VmPhase.Protected, "runs");
        (await vms.StatusAsync("web", s => s.Reason == "WaitingForVm", "waits")).Message.ShouldContain("waits for dc to start");
        first.HasGuestAgent = true;
        keepers.Add(new(await DirectoryOfAsync("web")) { IgnoresShutdown = ignoresShutdown });
        await vms.StatusAsync("web", s => s.Phase == VmPhase.Protected, "runs");
    }

    private async Task<VmDirectory> DirectoryOfAsync(string name)
    {
        VmInstance primary = (await vms.StatusAsync(name, s => s.Record.Primary is not null, "boots")).Record.Primary!;
        return new(vms.Cluster.Agents[primary.Node].SocketDirectory, uids[name], primary.Token);
    }

    private async Task CreateAsync(string name, string more)
    {
        await vms.Cluster.CreateVolumeAsync(name);
        await vms.Cluster.PhaseAsync(name, "Protected");
        uids[name] = await vms.CreateAsync(name, name, more);
    }

    private async Task<VmStop> StoppedAsync(string name) =>
        (await vms.StatusAsync(name, s => s.Reason == "SiteShutDown", "is stopped")).Record.LastStop!;

    private Task<JsonNode[]> RebootAsync(params string[] letters) => Task.WhenAll(letters.Select(letter => vms.SendAsync(
        HttpMethod.Patch, $"/api/v1/nodes/{vms.Cluster.Node(letter)}/status",
        $"{{'status': {{'nodeInfo': {{'bootID': '{Guid.NewGuid()}'}}}}}}")));

    private Task<ToolResult> SiteAsync(params string[] arguments) =>
        ColoctlAsync(["site", .. arguments, "--operator-namespace", vms.Cluster.Namespace]);

    private Task<ToolResult> ColoctlAsync(params string[] arguments) =>
        Tool.RunAsync(Built.Program("Colo.Cli", "coloctl"), [.. arguments, "--kubeconfig", vms.Cluster.Server.AdminKubeconfig]);
}
