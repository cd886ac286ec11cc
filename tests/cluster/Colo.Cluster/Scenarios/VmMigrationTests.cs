using System.Diagnostics;
using Colo.Cluster.Lab;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Cluster.Scenarios;

public sealed class VmMigrationTests(KubeCluster cluster) : Scenario(cluster)
{
    private const string ImageAddress = "10.88.0.1:8077";
    private const string Mac = "52:54:00:77:00:10";

    [Fact]
    public async Task Vm_with_Debian_keeps_its_sessions_through_its_Service_while_each_node_is_drained_in_turn()
    {
        string image = (await Tool.RunAsync(Path.Combine(Built.Repository, "eng", "debian-guest", "make.sh"))).EnsureSuccess().Trim();
        await using RunningTool server =
            RunningTool.Start("busybox", ["httpd", "-f", "-p", ImageAddress, "-h", Path.GetDirectoryName(image)!]);
        using TempDirectory user = new();
        string ssh = await VmQuickstartTests.CreateSshAsync(user, readsInput: true);
        Vm vm = await VmAsync();
        await ApplyDebianAsync(vm.Name, image, await File.ReadAllTextAsync(user.File("key.pub")));
        try
        {
            await vm.WaitAsync("has an address", status => status.Addresses is not null);
            await using VmService service = await VmService.ConnectAsync(Cluster, vm.Name);
            await SqlAsync(service, "CREATE TABLE IF NOT EXISTS confirmed (n int PRIMARY KEY)");
            string boot = await BootIdAsync(ssh, service);
            await using GuestSessions sessions = new(ssh, service.Address);
            await sessions.LongestPauseAsync(() => Task.CompletedTask);
            List<Node> left = [.. Cluster.Nodes];
            while (left.Count > 0)
            {
                // The VM's own node comes first, so that it has to move at least twice.
                string own = (await WaitSteadyAsync(vm)).Record.Primary!.Node;
                Node node = left.Find(each => each.Name == own) ?? left[0];
                left.Remove(node);
                Measurements.Add($"{node.Name}: the sessions waited", await sessions.LongestPauseAsync(() => DrainAsync(vm, node)));
            }

            (await vm.StatusAsync()).Record.Term.ShouldBeGreaterThanOrEqualTo(3);
            (await BootIdAsync(ssh, service)).ShouldBe(boot);
            (await SqlAsync(service, "SELECT count(*) FROM confirmed")).ShouldBe($"{sessions.Rows}");
            Measurements.Add($"{sessions.Rows} rows verified");
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("delete", "pvm", vm.Name);
            await Cluster.Kubectl.OutputAsync("delete", "rvol", $"{vm.Name}-root", "--ignore-not-found");
        }
    }

    [Fact]
    public async Task Vm_that_migrates_on_request_and_in_an_evacuation()
    {
        Vm vm = await RunningAsync("");
        string boot = await vm.BootIdAsync();
        await using RecordClient client = new();

        Measurements.Add("migrate: the connection paused for", await client.LongestPauseAsync(async () =>
        {
            await using RunningTool command = await VmTests.ColoctlAsync("migrate", vm.Name, "--upgrade");
            Measurements.Add((await command.WaitAsync(Poll.StepTimeout)).EnsureSuccess().Trim());
        }));
        await WaitSteadyAsync(vm);
        try
        {
            Measurements.Add("evacuation: the connection paused for", await client.LongestPauseAsync(async () =>
            {
                await Cluster.Kubectl.OutputAsync("label", "node", vm.Second.Name, "colo.dev/excluded=true");
                await vm.WaitAsync(
                    "on the other two nodes", s => s.Message.Contains($"{vm.First.Name}, and boots again on {vm.Third.Name}"));
            }));
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("label", "node", vm.Second.Name, "colo.dev/excluded-");
        }

        (await vm.BootIdAsync()).ShouldBe(boot);
        await vm.VerifyAsync(client);
    }

    [Fact]
    public async Task Vm_that_migrates_while_the_operator_and_the_API_server_are_down()
    {
        Vm vm = await RunningAsync("migration: {maxBytesPerSecond: 5000000, maxPause: 2s}");
        string boot = await vm.BootIdAsync();
        await using RecordClient client = new();
        await using RunningTool command = await VmTests.ColoctlAsync("migrate", vm.Name);
        await vm.WaitAsync("copies its memory", status => status.Migration is not null);

        await Cluster.StopApiServerAsync();
        try
        {
            await (await OperatorProcesses.FindAsync(Cluster.Nodes)).KillAsync();
            Measurements.Add("the connection paused for", await client.LongestPauseAsync(() => Poll.UntilAsync(
                "the target is on the network",
                async () => await vm.Second.ShellAsync("ip -brief link show up type tun") is var taps
                    && taps.Contains("colo", StringComparison.Ordinal) ? null : taps)));
        }
        finally
        {
            await Cluster.StartApiServerAsync();
        }

        await vm.WaitRunsOnAsync(vm.Second);
        (await vm.BootIdAsync()).ShouldBe(boot);
        await vm.VerifyAsync(client);

        // A kubelet may resume its watch a minute after the API server. It then gives a pod that has vanished the whole grace period.
        await Poll.UntilAsync(
            "the source has ended", async () => await vm.First.PidsAsync("qemu-system") is [] ? null : "it runs", 2 * Poll.StepTimeout);
    }

    [Fact]
    public async Task Vm_whose_two_nodes_are_drained_at_once_migrates_to_the_third()
    {
        Vm vm = await RunningAsync("");
        string boot = await vm.BootIdAsync();
        await using RecordClient client = new();

        Measurements.Add("the connection paused for", await client.LongestPauseAsync(async () =>
        {
            await Cluster.Kubectl.OutputAsync("cordon", vm.First.Name, vm.Second.Name);
            Task left = vm.WaitRunsOnAsync(vm.Third);
            await Task.WhenAll(DrainAsync(vm, vm.First, left), DrainAsync(vm, vm.Second, left));
        }));

        (await vm.BootIdAsync()).ShouldBe(boot);
        await vm.VerifyAsync(client);
    }

    [Fact]
    public async Task Vm_that_cannot_migrate_blocks_a_drain_until_it_may_reboot()
    {
        Vm vm = await RunningAsync("migration: {fallback: Block, maxBytesPerSecond: 1000, timeout: 2s}");
        string boot = await vm.BootIdAsync();
        Task drain = DrainAsync(vm, vm.First);
        try
        {
            await vm.WaitAsync("has failed three times", status => status.Record.MigrationFailure?.Count >= 3);
            await Poll.UntilAsync("an Event says for what the drain waits", async () =>
                await Cluster.Kubectl.OutputAsync("get", "events", "--field-selector=reason=DrainWaits") is var events
                && events.Contains($"waits for the VM default/{vm.Name}", StringComparison.Ordinal) ? null : events);
            drain.IsCompleted.ShouldBeFalse();
            (await vm.BootIdAsync()).ShouldBe(boot);
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync(
                "patch", "pvm", vm.Name, "--type=merge", "-p", """{"spec": {"migration": {"fallback": "Reboot"}}}""");
            await drain;
        }

        await vm.WaitRunsOnAsync(vm.Second);
        (await vm.BootIdAsync()).ShouldNotBe(boot);
    }

    internal static Task<VmStatus> WaitSteadyAsync(Vm vm) => vm.WaitAsync(
        "protected and able to migrate", s => s is { Phase: VmPhase.Protected, Record.Migration: null }
            && s.Conditions.All(c => c.Status == "True"));

    private static async Task<string> BootIdAsync(string ssh, VmService service) =>
        (await Tool.RunAsync(ssh, "-n", $"debian@{service.Address}", "cat /proc/sys/kernel/random/boot_id")).EnsureSuccess();

    private static async Task<string> SqlAsync(VmService service, string statement)
    {
        ToolResult? result = null;
        await Poll.UntilAsync(
            "the database answers",
            async () => (result = await Tool.RunAsync("psql", "-XqAt", GuestSessions.DatabaseAt(service.Address), "-c", statement))
                .ExitCode == 0 ? null : result.Error,
            TimeSpan.FromMinutes(5));
        return result!.Output.Trim();
    }

    private async Task<Vm> RunningAsync(string spec)
    {
        Vm vm = await VmAsync();
        await vm.ApplyVolumesAsync();
        await vm.ApplyAsync(ProtectionMode.Restart, spec);
        await WaitSteadyAsync(vm);
        return vm;
    }

    /// <param name="staysCordonedFor">The node is uncordoned only after this has completed too.</param>
    private async Task DrainAsync(Vm vm, Node node, Task? staysCordonedFor = null)
    {
        long start = Stopwatch.GetTimestamp();
        VmMigration? before = (await vm.StatusAsync()).Record.LastMigration;
        try
        {
            string kubectl = await KubePrograms.PathOfAsync("kubectl");
            string[] drain =
                ["drain", node.Name, "--ignore-daemonsets", "--delete-emptydir-data", $"--kubeconfig={ClusterSettings.Kubeconfig}"];
            (await Tool.RunAsync(kubectl, drain, 3 * Poll.StepTimeout)).EnsureSuccess();
            Measurements.Add($"drain of {node.Name}", Stopwatch.GetElapsedTime(start));
            await (staysCordonedFor ?? Task.CompletedTask);
            await Poll.UntilAsync(
                $"no QEMU runs on {node.Name}", async () => await node.PidsAsync("qemu-system") is [] ? null : "one runs");
            if ((await vm.StatusAsync()).Record.LastMigration is { } last && last != before)
            {
                Measurements.Add(last.DescribeResult());
            }
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("uncordon", node.Name);
        }
    }

    /// <summary>The manifest names no address, so the Service needs the guest agent.</summary>
    private Task ApplyDebianAsync(string name, string image, string key) => Cluster.Kubectl.ApplyAsync(
        $$$"""
        apiVersion: colo.dev/v1alpha1
        kind: ProtectedVirtualMachine
        metadata: {name: {{{name}}}, namespace: default}
        spec:
          memory: 512Mi
          disks:
            - name: root
              size: 2Gi
              source: {url: "http://{{{ImageAddress}}}/debian.qcow2", checksum: "{{{ImageServer.ChecksumOfFile(image)}}}"}
          networks: [{name: lan, bridge: {{{Vm.Bridge}}}, mac: "{{{Mac}}}", ports: [{port: 22}, {port: 5432}]}]
          cloudInit:
            sshKeys: ["{{{key.Trim()}}}"]
            networkData: |
              version: 2
              ethernets:
                lan: {match: {macaddress: "{{{Mac}}}"}, addresses: [{{{RecordClient.GuestAddress}}}/24], gateway4: 10.77.0.1}
            userData: |
              #cloud-config
              write_files:
                - {path: /etc/postgresql/15/main/conf.d/listen.conf, content: "listen_addresses = '*'"}
                - {path: /etc/postgresql/15/main/pg_hba.conf, content: "local all all peer\nhost all all all trust\n"}
        """);
}
