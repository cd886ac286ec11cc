using Colo.Contracts;
using Colo.Testing;

namespace Colo.Vm.Tests;

public sealed class DiskTests
{
    [Fact, Trait("Run", "rare")]
    public async Task A_disk_from_a_URL_boots_grows_in_lockstep_and_survives_a_takeover()
    {
        using TempDirectory files = new();
        await using ImageServer images = new();
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync("mode: Restart");
        await vm.UntilProtectedAsync();
        string url = images.Add("counter.img", (await File.ReadAllBytesAsync(vm.DiskOn(vm.Primary.Node)))[..512]);

        // The guest ignores the power button.
        Task stopped = ApplyAsync("running: false", "1Mi");
        await vm.UntilAsync(status => status.Phase == VmPhase.Stopping, "the VM is stopping");
        await Tool.SignalAsync(vm.QemuPidOf(vm.Primary), "KILL");
        await stopped;
        await ApplyAsync("running: true", "1Mi");
        await vm.UntilProtectedAsync();
        vm.Status.Record.Machine!.Disks.Select(disk => disk.Volume).ShouldBe(["counter-root", "counter-data"]);
        VmInstance first = vm.Primary;
        await vm.UntilGuestCountsAsync(first);

        await ApplyAsync("running: true", "2Mi");
        await vm.UntilProtectedAsync();
        vm.Primary.Token.ShouldBe(first.Token);
        VmInstance second = vm.Secondary;
        new FileInfo(vm.DiskOn(second.Node)).Length.ShouldBe(2 << 20);

        vm.KillNode(first.Node);
        await vm.UntilAsync(status => status.Record.LastFailover is not null, "the VM has failed over");
        vm.Primary.Token.ShouldBe(second.Token);
        await vm.UntilGuestCountsAsync(second);
        vm.ConsoleOf(second).ShouldNotContain("X", Case.Sensitive);

        async Task ApplyAsync(string running, string size)
        {
            await File.WriteAllTextAsync(files.File("vm.yaml"),
                $$"""
                apiVersion: colo.dev/v1alpha1
                kind: ProtectedVirtualMachine
                metadata: {name: counter}
                spec:
                  {{running}}
                  memory: 16Mi
                  hardwareVersion: 1
                  disks: [{name: root, source: {url: "{{url}}"}, size: {{size}}}, {name: data, size: 1Mi}]
                  protection: {mode: Lockstep, heartbeatTimeout: 30s}
                """);
            await vm.RunAsync("vm", "up", "-f", files.File("vm.yaml"), "--timeout", "90s");
        }
    }
}
