using Colo.Cluster.Lab;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

public sealed class VmAccessTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public async Task Vm_of_a_tenant_without_rights_in_the_namespace_of_the_operator()
    {
        Vm vm = await VmAsync();
        await vm.ApplyVolumesAsync();
        await vm.ApplyAsync(ProtectionMode.Restart);
        string firstBoot = await vm.BootIdAsync();
        await vm.WaitProtectedAsync(vm.First, secondary: null);
        await Cluster.Kubectl.OutputAsync("wait", "--for=condition=Available", $"apiservice/{VmAccessApi.ApiServiceName}", "--timeout=90s");
        Tenant tenant = Own(new Tenant(Cluster));
        await tenant.CreateAsync();

        // The terminal of the guest echoes the line.
        await using RunningTool console = Coloctl("console");
        await console.Process.StandardInput.WriteLineAsync("knock");
        await Poll.UntilAsync("the console answers", () => Task.FromResult(console.Output.Contains("knock") ? null : console.Error));

        await using RunningTool restart = Coloctl("restart");
        (await restart.WaitAsync()).EnsureSuccess();
        (await console.WaitAsync()).Error.ShouldContain("Disconnected");
        (await vm.BootIdAsync()).ShouldNotBe(firstBoot);

        await using RunningTool stop = Coloctl("stop");
        (await stop.WaitAsync()).EnsureSuccess();
        (await vm.StatusAsync()).Phase.ShouldBe(VmPhase.Stopped);

        RunningTool Coloctl(string verb) =>
            RunningTool.Start(ClusterSettings.Plugin, ["vm", verb, vm.Name, "--kubeconfig", tenant.Kubeconfig]);
    }
}
