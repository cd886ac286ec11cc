using System.Diagnostics;
using Colo.Cluster.Lab;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>A guest on the pod network gets its address by DHCP, and a client reaches it through kube-proxy.</summary>
public sealed class VmPodNetworkTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public async Task Vm_behind_its_service_whose_node_is_killed()
    {
        Vm vm = await VmAsync();
        await vm.ApplyVolumesAsync(guestAddress: "dhcp");
        await ApplyAsync(vm, suspended: true);
        await using VmService service = await VmService.ConnectAsync(Cluster, vm.Name);
        string boot = await BootIdAsync(service);

        await ApplyAsync(vm, suspended: false);
        await vm.WaitProtectedAsync(vm.First, vm.Second);
        (await BootIdAsync(service)).ShouldBe(boot);
        QemuRights.RequireNone((await vm.First.PidsAsync("qemu-system")).Single());
        QemuRights.RequireNone((await vm.Second.PidsAsync("qemu-system")).Single());

        await vm.First.KillAsync();
        long killed = Stopwatch.GetTimestamp();
        (await BootIdAsync(service)).ShouldBe(boot);
        Measurements.Add("kill to the answer on a new connection", Stopwatch.GetElapsedTime(killed));
        await vm.WaitRunsOnAsync(vm.Second);
    }

    private static async Task<string> BootIdAsync(VmService service)
    {
        string[] arguments = ["-t", "5", "-", $"TCP:{service.Address}:{RecordClient.Port},connect-timeout=1"];
        ToolResult? answer = null;
        await Poll.UntilAsync(
            "the guest answers through its Service",
            async () => (answer = await Tool.RunAsync("socat", arguments, input: "boot\n")).Output.Length > 0 ? null : answer.Error,
            2 * Poll.StepTimeout);
        return answer!.Output;
    }

    /// <param name="suspended">The guest boots faster without a secondary.</param>
    private Task ApplyAsync(Vm vm, bool suspended) => Cluster.Kubectl.ApplyAsync(
        $$"""
        apiVersion: colo.dev/v1alpha1
        kind: ProtectedVirtualMachine
        metadata: {name: {{vm.Name}}, namespace: default}
        spec:
          memory: 128Mi
          disks: [{name: boot, volume: {{vm.Name}}-boot}, {name: data, volume: {{vm.Name}}-data}]
          networks: [{name: default, ports: [{name: records, port: {{RecordClient.Port}}}]}]
          protection: {mode: Lockstep, suspended: {{(suspended ? "true" : "false")}}}
        """);
}
