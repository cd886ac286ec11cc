using System.Diagnostics;
using System.Text.Json.Nodes;
using Colo.Cluster.Lab;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Cluster.Scenarios;

/// <summary>A Linux guest in a ProtectedVirtualMachine stores the records that a client sends over one TCP connection.</summary>
/// <remarks>eng/e2e.sh builds the VM's image only if a scenario of this class is selected.</remarks>
public sealed class VmTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public async Task Vm_in_lockstep_whose_node_is_killed()
    {
        Vm vm = await ProtectedAsync(ProtectionMode.Lockstep);
        QemuRights.RequireNone((await vm.First.PidsAsync("qemu-system")).Single());
        QemuRights.RequireNone((await vm.Second.PidsAsync("qemu-system")).Single());
        await using RecordClient client = new();
        long killed = 0;
        Measurements.Add("kill: the connection paused for", await client.LongestPauseAsync(async () =>
        {
            await vm.First.KillAsync();
            killed = Stopwatch.GetTimestamp();
        }));
        Measurements.Add("decision to running", (await vm.WaitRunsOnAsync(vm.Second)).Record.LastFailover!.Duration!.Value);

        Measurements.Add("new secondary: the connection paused for", await client.LongestPauseAsync(async () =>
        {
            await vm.WaitProtectedAsync(vm.Second, vm.Third);
            Measurements.Add("kill to Protected on the third node", Stopwatch.GetElapsedTime(killed));
        }));

        // The new pair protects the same connection. The first node returns first, so that the cluster keeps two nodes.
        await Cluster.HealthyAsync();
        await vm.WaitProtectedAsync(vm.Second, vm.Third);
        Measurements.Add("second kill: the connection paused for", await client.LongestPauseAsync(vm.Second.KillAsync));
        await vm.VerifyAsync(client);
    }

    [Fact]
    public async Task Vm_in_lockstep_whose_node_is_killed_together_with_the_leaders()
    {
        Vm vm = await ProtectedAsync(ProtectionMode.Lockstep, withLeader: true);
        await using RecordClient client = new();

        Measurements.Add("kill: the connection paused for", await client.LongestPauseAsync(() => Cluster.KillWithLeadersAsync(vm.First)));

        await vm.WaitRunsOnAsync(vm.Second);
        await vm.VerifyAsync(client);
    }

    [Fact]
    public async Task Vm_in_lockstep_whose_node_loses_its_network()
    {
        Vm vm = await ProtectedAsync(ProtectionMode.Lockstep);
        (await AnswersOnAsync(vm.First)).ShouldBeTrue("the probe must work before the cut");
        await using RecordClient client = new();

        Measurements.Add("cut: the connection paused for", await client.LongestPauseAsync(vm.First.CutAsync));

        await vm.WaitRunsOnAsync(vm.Second);
        (await AnswersOnAsync(vm.First)).ShouldBeFalse("the former primary must not continue for clients on its side");
        await HealAsync(vm, client);
    }

    /// <summary>The former primary stays on the client's network, with the same addresses as its successor.</summary>
    [Fact]
    public async Task Vm_whose_node_loses_only_the_cluster_network()
    {
        Vm vm = await ProtectedAsync(ProtectionMode.Lockstep);
        await using RecordClient client = new();

        Measurements.Add("cut: the connection paused for", await client.LongestPauseAsync(vm.First.CutFromClusterAsync));

        await vm.WaitRunsOnAsync(vm.Second);
        await HealAsync(vm, client);
    }

    /// <summary>The operator still reaches the node, so the VM's keeper keeps answering.</summary>
    [Fact]
    public async Task Vm_whose_node_loses_the_api_server_and_its_peer()
    {
        Vm vm = await ProtectedAsync(ProtectionMode.Restart);
        string firstBoot = await vm.BootIdAsync();
        await using RecordClient client = new();
        await client.WaitForRecordsAsync();

        await vm.First.CutFromApiServerAsync();
        await vm.First.CutFromAsync(vm.Second);
        long cut = Stopwatch.GetTimestamp();
        try
        {
            (await vm.WaitAsync("DiskStalled", s => s.Reason == "DiskStalled")).Conditions.ShouldAllBe(c => c.Status == "False");
            await vm.WaitRunsOnAsync(vm.Second);
            Measurements.Add("cut to the boot on the other node", Stopwatch.GetElapsedTime(cut));
            (await vm.BootIdAsync()).ShouldNotBe(firstBoot);
        }
        finally
        {
            await vm.First.HealFromAsync(vm.Second);
            await vm.First.HealFromApiServerAsync();
        }

        await vm.VerifyAsync(client);
    }

    /// <summary>The pod's grace period is longer than the wait, so only the guest's own shutdown can end it in time.</summary>
    [Fact]
    public async Task Vm_whose_pod_is_evicted_without_an_operator()
    {
        const string Operators = "app.kubernetes.io/component=operator";
        Vm vm = await VmAsync(withLeader: false);
        await vm.ApplyVolumesAsync();
        await vm.ApplyAsync(ProtectionMode.Restart, "shutdownTimeout: 10m");
        string firstBoot = await vm.BootIdAsync();
        await vm.WaitProtectedAsync(vm.First, secondary: null);
        await using RecordClient client = new();
        await client.WaitForRecordsAsync();
        await KubeCluster.RunAsync("kubectl", "scale", "deployment", "-l", Operators, "--replicas=0");
        try
        {
            await UntilGoneAsync(Operators);
            await KubeCluster.RunAsync("kubectl", "delete", "pod", "-l", $"colo.dev/vm-name={vm.Name}", "--wait=false");
            long evicted = Stopwatch.GetTimestamp();
            await UntilGoneAsync($"colo.dev/vm-name={vm.Name}");
            Measurements.Add("eviction to the end of the pod", Stopwatch.GetElapsedTime(evicted));
        }
        finally
        {
            await KubeCluster.RunAsync("kubectl", "scale", "deployment", "-l", Operators, "--replicas=2");
        }

        VmRecord record = (await vm.WaitAsync("booted again", s => s is { Phase: VmPhase.Protected, Record.Term: > 1 })).Record;
        (record.PrimaryFailure, record.PoweredOff).ShouldBe((null, null));
        (await vm.BootIdAsync()).ShouldNotBe(firstBoot);
        await vm.VerifyAsync(client);

        Task UntilGoneAsync(string label) => Poll.UntilAsync(
            $"no pod has the label {label}",
            async () => (await Cluster.Kubectl.OutputAsync("get", "pods", "-A", "-l", label, "-o", "name")).Trim() is [_, ..] left
                ? left
                : null);
    }

    [Fact]
    public async Task Vm_whose_secondary_loses_its_node()
    {
        Vm vm = await ProtectedAsync(ProtectionMode.Lockstep);
        await using RecordClient client = new();

        Measurements.Add("kill: the connection paused for", await client.LongestPauseAsync(vm.Second.KillAsync));

        (await vm.WaitProtectedAsync(vm.First, vm.Third)).Record.Term.ShouldBe(1);
        await client.WaitForRecordsAsync();
        await vm.VerifyAsync(client);
    }

    [Fact]
    public async Task Vm_in_lockstep_whose_node_is_emptied_by_a_drain()
    {
        Vm vm = await ProtectedAsync(ProtectionMode.Lockstep);
        await using RecordClient client = new();
        try
        {
            Measurements.Add("drain: the connection paused for", await client.LongestPauseAsync(async () =>
            {
                long start = Stopwatch.GetTimestamp();
                await Cluster.Kubectl.OutputAsync("drain", vm.First.Name, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=80s");
                Measurements.Add("drain took", Stopwatch.GetElapsedTime(start));
                await vm.WaitRunsOnAsync(vm.Second);
            }));
            await WaitQemuEndedAsync(vm.First);
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("uncordon", vm.First.Name);
        }

        await vm.WaitAsync("Protected again", s => s.Phase == VmPhase.Protected);
        await client.WaitForRecordsAsync();
        await vm.VerifyAsync(client);
    }

    [Fact]
    public async Task Vm_in_mode_Restart_whose_node_is_killed()
    {
        Vm vm = await ProtectedAsync(ProtectionMode.Restart);
        string firstBoot = await vm.BootIdAsync();
        await using RecordClient client = new();
        await client.WaitForRecordsAsync();

        await vm.First.KillAsync();
        long killed = Stopwatch.GetTimestamp();

        (await vm.WaitRunsOnAsync(vm.Second)).Record.LastFailover!.Reboots.ShouldBeTrue();
        Measurements.Add("kill to QEMU running on the other node", Stopwatch.GetElapsedTime(killed));
        (await vm.BootIdAsync()).ShouldNotBe(firstBoot);
        Measurements.Add("kill to the guest's first answer", Stopwatch.GetElapsedTime(killed));
        await vm.VerifyAsync(client);
    }

    [Fact]
    public Task Vm_in_lockstep_whose_disk_dies() => LoseDiskAsync(ProtectionMode.Lockstep);

    [Fact]
    public Task Vm_in_mode_Restart_whose_disk_dies() => LoseDiskAsync(ProtectionMode.Restart);

    [Fact]
    public async Task Vm_that_is_controlled_with_coloctl()
    {
        Vm vm = await ProtectedAsync(ProtectionMode.Restart);
        await using RecordClient client = new();
        foreach (string verb in (string[])["protect", "failover", "protect", "test-failover", "protect", "suspend"])
        {
            Measurements.Add($"{verb}: the connection paused for", await client.LongestPauseAsync(async () =>
            {
                await using RunningTool command = await ColoctlAsync(verb, vm.Name, "--timeout=80s");
                (await command.WaitAsync(Poll.StepTimeout)).EnsureSuccess();
            }));
        }

        await using RunningTool status = await ColoctlAsync("status");
        (await status.WaitAsync()).EnsureSuccess().ShouldMatch($"(?s)protection is suspended.*Primary: +{vm.First.Name}, term 3");

        // The terminal of the guest echoes the line. The console ends at Ctrl-].
        await using RunningTool console = await ColoctlAsync("console", vm.Name);
        await console.Process.StandardInput.WriteLineAsync("knock");
        await Poll.UntilAsync("the console answers", () => Task.FromResult(console.Output.Contains("knock") ? null : console.Error));
        await console.Process.StandardInput.WriteAsync('\x1d');
        (await console.WaitAsync()).EnsureSuccess();
        await vm.VerifyAsync(client);
    }

    [Fact]
    public async Task Vm_whose_volumes_are_missing()
    {
        Vm vm = await VmAsync();
        await vm.ApplyAsync(ProtectionMode.Lockstep);

        VmStatus status = await vm.WaitAsync("VolumeMissing", s => s.Reason == "VolumeMissing");

        status.Conditions.ShouldAllBe(c => c.Status == "False");
        status.Conditions.Where(c => c.Type != ConditionType.Migratable)
            .ShouldAllBe(c => c.Message.Contains($"the volume {vm.Name}-boot does not exist"));
        Measurements.Add(status.Message);
        await vm.ApplyVolumesAsync();
        await vm.WaitProtectedAsync(vm.First, vm.Second);
    }

    [Fact]
    public async Task Vm_whose_second_node_lacks_its_bridge()
    {
        Vm vm = await VmAsync();
        await RenameAsync(Vm.Bridge, "br-away");
        await RunsUnprotectedAsync(vm, cause: Vm.Bridge, repair: () => RenameAsync("br-away", Vm.Bridge));

        Task RenameAsync(string from, string to) => ClusterSettings.ScriptAsync(
            "node.sh", "sh", vm.Second.Name, "sh", "-c", $"ip link set {from} down && ip link set {from} name {to} up");
    }

    [Fact]
    public async Task Vm_whose_second_node_lacks_memory()
    {
        Vm vm = await VmAsync();
        await FillAsync(vm.Second, vm.Third);
        await RunsUnprotectedAsync(vm, cause: "free memory", repair: () => EmptyAsync(vm.Second, vm.Third));
    }

    [Fact]
    public async Task Vm_whose_node_is_killed_while_pods_fill_the_others()
    {
        Vm vm = await ProtectedAsync(ProtectionMode.Restart);
        await using RecordClient client = new();
        await client.WaitForRecordsAsync();
        try
        {
            await FillAsync(vm.Second, vm.Third);
            Measurements.Add((await vm.WaitAsync("NoRoom", s => s is { Phase: VmPhase.NotProtected, Reason: "NoRoom" })).Message);

            await vm.First.KillAsync();
            await vm.WaitAsync("waits for room", s => s is { Phase: VmPhase.Pending, Reason: "NoRoom" });
            await EmptyAsync(vm.Third);

            await vm.WaitRunsOnAsync(vm.Third);
            await vm.BootIdAsync();
        }
        finally
        {
            await EmptyAsync(vm.Second, vm.Third);
        }

        await vm.VerifyAsync(client);
    }

    [Fact]
    public async Task Vm_whose_copy_leaves_a_node_that_pods_have_filled()
    {
        Vm vm = await ProtectedAsync(ProtectionMode.Restart);
        await using RecordClient client = new();
        await client.WaitForRecordsAsync();
        try
        {
            await FillAsync(vm.Second);
            long filled = Stopwatch.GetTimestamp();
            await vm.WaitAsync("NoRoom", s => s.Reason == "NoRoom");
            await vm.WaitAsync("Protected by the third node", s => s.Phase == VmPhase.Protected && s.Message.Contains(vm.Third.Name));
            Measurements.Add("the pod to Protected by the third node", Stopwatch.GetElapsedTime(filled));

            await vm.First.KillAsync();

            await vm.WaitRunsOnAsync(vm.Third);
            await vm.BootIdAsync();
        }
        finally
        {
            await EmptyAsync(vm.Second);
        }

        await vm.VerifyAsync(client);
    }

    /// <summary>Leaves too little memory for the VM, but enough for an operator, whose pod would otherwise preempt the ballast.</summary>
    private async Task FillAsync(params Node[] nodes)
    {
        foreach (Node node in nodes)
        {
            await Cluster.Kubectl.ApplyAsync(
                $$$$"""
                apiVersion: v1
                kind: Pod
                metadata: {name: ballast-{{{{node.Name}}}}, namespace: default}
                spec:
                  nodeName: {{{{node.Name}}}}
                  terminationGracePeriodSeconds: 1
                  containers:
                    - name: pause
                      image: localhost/colo/pause:1
                      resources: {requests: {memory: "{{{{await FreeMemoryAsync(node) - (256 << 20)}}}}"}}
                """);
        }
    }

    private Task<string> EmptyAsync(params Node[] nodes) =>
        Cluster.Kubectl.OutputAsync(["delete", "pod", "--ignore-not-found", .. nodes.Select(node => $"ballast-{node.Name}")]);

    /// <summary>The VM must run and name the cause. After the repair, it must become protected without a new boot.</summary>
    private static async Task RunsUnprotectedAsync(Vm vm, string cause, Func<Task> repair)
    {
        string boot;
        try
        {
            await vm.ApplyVolumesAsync();
            await vm.ApplyAsync(ProtectionMode.Lockstep);
            VmStatus status = await vm.WaitAsync(
                $"not protected because of the {cause}",
                s => s.Conditions.Any(c => c is { Type: ConditionType.Protected, Status: "False" } && c.Message.Contains(cause)));
            status.Conditions.ShouldContain(c => c.Type == ConditionType.Ready && c.Status == "True");
            Measurements.Add(status.Message);
            boot = await vm.BootIdAsync();
        }
        finally
        {
            await repair();
        }

        await vm.WaitProtectedAsync(vm.First, vm.Second);
        (await vm.BootIdAsync()).ShouldBe(boot);
    }

    /// <summary>The former primary must end when its node is back, and must not disturb the connection.</summary>
    private static async Task HealAsync(Vm vm, RecordClient client)
    {
        string[] former = await vm.First.PidsAsync("qemu-system");
        await vm.First.HealAsync();
        await WaitQemuEndedAsync(vm.First, former);
        VmStatus status = await vm.WaitAsync("Protected again", s => s.Phase == VmPhase.Protected);
        (status.Record.Primary!.Node, status.Record.Term).ShouldBe((vm.Second.Name, 2));
        await client.WaitForRecordsAsync();
        await vm.VerifyAsync(client);
    }

    private static Task WaitQemuEndedAsync(Node node, string[]? pids = null) => Poll.UntilAsync(
        $"the former primary on {node.Name} has ended",
        async () => (await node.PidsAsync("qemu-system")).Any(pid => pids?.Contains(pid) != false) ? "it runs" : null);

    /// <summary>Connects to the guest from the node itself.</summary>
    private static async Task<bool> AnswersOnAsync(Node node) => (await ClusterSettings.ScriptAsync(
        "node.sh", "sh", node.Name, "sh", "-c",
        $"echo boot | socat -t 5 - TCP:{RecordClient.GuestAddress}:{RecordClient.Port},connect-timeout=5 || true")).Trim().Length > 0;

    internal static async Task<RunningTool> ColoctlAsync(params string[] arguments) => RunningTool.Start(
        ClusterSettings.Plugin,
        ["vm", .. arguments, "--kubeconfig", ClusterSettings.Kubeconfig],
        new Dictionary<string, string> { ["PATH"] = Path.GetDirectoryName(await KubePrograms.PathOfAsync("kubectl"))! });

    private async Task LoseDiskAsync(ProtectionMode mode)
    {
        IReadOnlyDictionary<Node, PoolDisk> disks = await PoolDisksAsync();
        Vm vm = await ProtectedAsync(mode);
        await using RecordClient client = new();

        Measurements.Add("the connection paused for", await client.LongestPauseAsync(() => disks[vm.First].WhileDeadAsync(async () =>
        {
            // In lockstep, the VM may have followed its disks.
            await Poll.UntilAsync("the copy has moved, or waits for the VM", async () =>
            {
                string status = await Cluster.Kubectl.OutputAsync(
                    "get", "rvol", $"{vm.Name}-data", "-o", "jsonpath={.status.currentSecondary} {.status.message}");
                return status.StartsWith(vm.Third.Name, StringComparison.Ordinal)
                    || status.Contains("would lose its disk", StringComparison.Ordinal) ? null : status;
            });
            await client.WaitForRecordsAsync();
            await disks[vm.First].RestartAgentAsync();
            await client.WaitForRecordsAsync();
        })));

        await vm.WaitAsync("Protected again", s => s.Phase == VmPhase.Protected);
        await vm.VerifyAsync(client);
    }

    private async Task<Vm> ProtectedAsync(ProtectionMode mode, bool withLeader = false)
    {
        Vm vm = await VmAsync(withLeader);
        await vm.ApplyVolumesAsync();
        long start = Stopwatch.GetTimestamp();
        await vm.ApplyAsync(mode);
        await vm.BootIdAsync();
        Measurements.Add("apply to the guest's first answer", Stopwatch.GetElapsedTime(start));
        await vm.WaitProtectedAsync(vm.First, mode == ProtectionMode.Lockstep ? vm.Second : null);
        return vm;
    }

    /// <summary>The memory in bytes that the node's pods have not requested.</summary>
    private async Task<long> FreeMemoryAsync(Node node)
    {
        JsonNode found = await Cluster.Kubectl.JsonAsync("get", "node", node.Name);
        string requests = await Cluster.Kubectl.OutputAsync(
            "get", "pods", "-A", $"--field-selector=spec.nodeName={node.Name}", "-o", "jsonpath={.items[*].spec..requests.memory}");
        return Bytes((string)found["status"]!["allocatable"]!["memory"]!)
            - requests.Trim().Split(' ', StringSplitOptions.RemoveEmptyEntries).Sum(Bytes);

        static long Bytes(string text) => ByteQuantity.TryParse(text, out ByteQuantity size) ? size.Bytes : throw new FormatException(text);
    }
}
