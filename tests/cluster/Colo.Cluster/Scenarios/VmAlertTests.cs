using Colo.Cluster.Lab;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>Causes each alert about a VM, and follows its runbook. The dashboards need a VM too.</summary>
public sealed class VmAlertTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public async Task Alert_for_a_vm_without_disks()
    {
        Vm vm = await VmAsync();
        await vm.ApplyAsync(ProtectionMode.Restart);
        await using OnCall onCall = await OnCall.StartAsync();

        (await onCall.CheckAsync("ColoVmDown", vm.Name)).ShouldContain("Not running");

        await vm.ApplyVolumesAsync();
        await onCall.RemedyAsync();
    }

    [Fact]
    public async Task Alert_for_an_unprotected_vm()
    {
        Vm vm = await VmAsync();
        await vm.ApplyAsync(ProtectionMode.Lockstep);
        await Cluster.Kubectl.OutputAsync(
            "patch", "pvm", vm.Name, "--type=merge", "-p", """{"spec": {"protection": {"suspended": true}}}""");
        await vm.ApplyVolumesAsync();
        await vm.WaitAsync("suspended", status => status.Conditions.Any(condition => condition.Reason == "Suspended"));
        await using OnCall onCall = await OnCall.StartAsync();

        (await onCall.CheckAsync("ColoVmNotProtected", vm.Name)).ShouldContain("protection is suspended");
        await onCall.RemedyAsync();
    }

    [Fact]
    public async Task Dashboards_have_data_for_volumes_and_vms()
    {
        await using OnCall onCall = await OnCall.StartAsync();
        Vm vm = await VmAsync();
        await vm.ApplyVolumesAsync();
        await vm.ApplyAsync(ProtectionMode.Lockstep);
        Claim claim = await ClaimAsync("while sleep 0.5; do date >/data/file; sync /data/file; done");
        Volume volume = await VolumeAsync();
        await onCall.WaitForDataAsync("colo_checkpoint_age_seconds");
        await volume.WriteAsync("1M");
        await KubeCluster.ColoctlAsync("checkpoint", volume.Name);
        await volume.WriteAsync("1M");
        await vm.WaitProtectedAsync(vm.First, vm.Second);
        await onCall.WaitForDataAsync("colo_vm_checkpoint_pause_seconds and on () colo_buffer_bytes > 0");
        await vm.First.KillAsync();
        await vm.WaitRunsOnAsync(vm.Second);

        await onCall.WaitForGraphsAsync(DashboardPart.VolumesAndVms);
        string table = Dashboards.Files.SelectMany(Dashboards.Queries)
            .Distinct(StringComparer.Ordinal).Single(query => query.StartsWith("max by (claim, phase,", StringComparison.Ordinal));
        string volumeOfClaim = await claim.FieldAsync("metadata.name");
        (await onCall.Prometheus.SeriesAsync(table)).Select(row => $"{row!["metric"]!["claim"]} {row["metric"]!["volume"]}")
            .ShouldContain($"default/{claim.Name} {volumeOfClaim}", StringComparer.Ordinal);
    }
}
