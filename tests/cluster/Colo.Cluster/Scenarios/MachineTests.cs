using System.Diagnostics;
using Colo.Cluster.Lab;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Disks;

namespace Colo.Cluster.Scenarios;

/// <summary>One node is an emulated machine with its own kernel, systemd, cgroup v2 and KVM. `make e2e-machine` runs these.</summary>
public sealed class MachineTests(KubeCluster cluster) : Scenario(cluster)
{
    private const string KubeletFile = "/etc/kubernetes/kubelet.yaml";

    private static readonly string[] SignsOfHang = ["timed out", "Sending SIGKILL to PID", "blocked for more than"];

    private Node Machine => Cluster.NodeOf(ClusterSettings.Machine!);

    [Fact]
    public Task Machine_whose_agent_is_upgraded_under_a_writer() => WithDatabaseAsync("colo", async client =>
    {
        string agent = (await Machine.PidsAsync("colo-agent.dll")).Single();
        (await Machine.ShellAsync($"cat /proc/{agent}/cgroup")).ShouldStartWith("0::/kubepods.slice/");

        await Cluster.UpgradeAsync();

        await client.WaitForCommitsAsync();
        (await Machine.PidsAsync("colo-agent.dll")).ShouldNotContain(agent, StringComparer.Ordinal);
        client.Errors.ShouldBe(0);
    });

    /// <summary>By default, the kubelet leaves the pods running. systemd ends them last, all at once.</summary>
    [Fact]
    public Task Machine_that_reboots_under_a_writer() => WithDatabaseAsync("colo", _ => RebootAsync());

    /// <summary>No write can be acknowledged, so systemd gives up its sync. Nothing else may wait for the volume.</summary>
    [Fact]
    public Task Machine_that_stops_its_network_first_in_a_reboot() => WithDatabaseAsync("colo", async _ =>
    {
        await Machine.ShellAsync("touch /run/ifupdown");
        await RebootAsync(allowed: "Syncing filesystems and block devices - timed out");
    });

    [Fact]
    public async Task Machine_whose_kubelet_stops_the_pods_before_a_reboot()
    {
        await Machine.ShellAsync(
            $@"printf 'shutdownGracePeriod: 120s\nshutdownGracePeriodCriticalPods: 90s\n' >>{KubeletFile} && systemctl restart kubelet");
        await Poll.UntilAsync(
            "the kubelet delays a shutdown",
            async () => await Machine.ShellAsync("systemd-inhibit --list") is var locks
                && locks.Contains("kubelet", StringComparison.Ordinal) ? null : locks);
        await Machine.ShellAsync($"sed -i /^shutdownGracePeriod/d {KubeletFile}");
        await WithDatabaseAsync("colo", _ => RebootAsync());
    }

    [Fact]
    public Task Machine_that_loses_its_power_under_a_writer() =>
        WithDatabaseAsync("colo", client => CutPowerAsync(meanwhile: () => client.WaitForCommitsAsync(except: Machine)));

    /// <summary>No other node can hide a flush that did not reach the disk.</summary>
    [Fact]
    public async Task Machine_that_loses_its_power_with_the_only_copy()
    {
        await Cluster.Kubectl.ApplyAsync("""
            apiVersion: storage.k8s.io/v1
            kind: StorageClass
            metadata: {name: colo-one}
            provisioner: csi.colo.dev
            volumeBindingMode: WaitForFirstConsumer
            parameters: {replicas: "1"}
            """);
        await WithDatabaseAsync("colo-one", _ => CutPowerAsync(meanwhile: () => Task.CompletedTask));
    }

    [Fact]
    public async Task Machine_that_runs_a_vm_with_KVM()
    {
        Vm vm = Own(new Vm(Cluster, Machine, Cluster.Nodes[0]));
        await vm.ApplyVolumesAsync();
        await vm.ApplyAsync(ProtectionMode.Restart, "hardwareVersion: 2");
        await vm.WaitProtectedAsync(Machine, secondary: null);
        await vm.BootIdAsync();
        await using RecordClient client = new();
        await client.WaitForRecordsAsync();
        string qemu = $"/proc/{(await Machine.PidsAsync("qemu-system")).Single()}";
        (await Machine.ShellAsync($"cat {qemu}/status")).ShouldMatch(@"(?s)Uid:\t2\d{9}\t.*CapPrm:\t0{16}.*NoNewPrivs:\t1");
        string files = await Machine.ShellAsync($"readlink {qemu}/fd/*");
        files.ShouldContain("anon_inode:kvm-vm");
        files.ShouldContain("/dev/vhost-net");

        await RebootAsync();

        // The other nodes have no /dev/kvm.
        await vm.WaitAsync(
            "emulated on its other node", status => status.Message?.Contains("is emulated", StringComparison.Ordinal) == true);
        await vm.BootIdAsync();
        await vm.VerifyAsync(client);
    }

    /// <summary>systemd gives up on whatever hangs, so the machine always stops. Its console shows whether that was necessary.</summary>
    private async Task RebootAsync(string? allowed = null)
    {
        string console = Path.Combine(ClusterSettings.State, "logs", $"{Machine.Name}.log");
        int before = (await File.ReadAllTextAsync(console)).Length;
        long start = Stopwatch.GetTimestamp();
        await Machine.ShellAsync("systemd-run --no-block --on-active=1 --timer-property=AccuracySec=1 systemctl reboot");
        string output = "";
        await Poll.UntilAsync(
            "the machine has shut down",
            async () => (output = (await File.ReadAllTextAsync(console))[before..]).Contains("reboot: Restarting", StringComparison.Ordinal)
                ? null : output,
            2 * Poll.StepTimeout);
        Measurements.Add("shutdown", Stopwatch.GetElapsedTime(start));
        await Machine.KillAsync();
        await Machine.BootAsync();
        output.Split('\n').Where(line => allowed is null || !line.Contains(allowed, StringComparison.Ordinal))
            .Where(line => SignsOfHang.Any(sign => line.Contains(sign, StringComparison.OrdinalIgnoreCase))).ShouldBeEmpty();
    }

    private async Task CutPowerAsync(Func<Task> meanwhile)
    {
        await Machine.ShellAsync("echo old >/var/witness && sync /var/witness && echo new 1<>/var/witness");
        await Machine.KillAsync();
        await meanwhile();
        await Machine.BootAsync();
        (await Machine.ShellAsync("cat /var/witness")).Trim().ShouldBe("old", "the page cache has survived");
    }

    private async Task WithDatabaseAsync(string storageClass, Func<DatabaseClient, Task> fault)
    {
        await using DatabaseClient client = new(Cluster.Nodes);
        Claim claim = await ClaimAsync(DatabaseClient.Server, storageClass: storageClass, node: Machine);
        await client.WaitForCommitsAsync();
        (await claim.NodeAsync()).ShouldBe(Machine);
        (await claim.FieldAsync("status.currentPrimary")).ShouldBe(Machine.Name);

        await fault(client);

        await client.WaitForCommitsAsync();
        await Cluster.HealthyAsync();
        await client.VerifyAsync(await claim.NodeAsync());
        Measurements.Add("longest pause", client.LongestPause);
        if (await claim.FieldAsync("spec.replicas") != "1")
        {
            await claim.WaitProtectedAsync();
        }

        // The verify reads each copy through its checksums.
        await KubeCluster.ColoctlAsync("verify", await claim.FieldAsync("metadata.name"), "-n", ClusterSettings.Namespace);
        foreach (Pod agent in await Cluster.PodsAsync("agent"))
        {
            (await Cluster.Kubectl.OutputAsync("-n", ClusterSettings.Namespace, "logs", agent.Name)).ShouldNotContain(SilentDamage.Alarm);
        }
    }
}
