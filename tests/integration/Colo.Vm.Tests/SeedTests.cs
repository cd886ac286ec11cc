using System.Security.Cryptography;
using System.Text;
using Colo.Contracts;
using Colo.Control;
using Colo.Testing;

namespace Colo.Vm.Tests;

public sealed class SeedTests
{
    [Fact]
    public async Task Linux_finds_the_seed_by_its_label()
    {
        using TempDirectory files = new();
        await File.WriteAllBytesAsync(files.File("seed.gz"), SeedImage.Build("erp", new([], "", [])));

        (await Tool.BashAsync($"cd '{files.Path}' && gunzip seed.gz && /sbin/blkid -p -o value -s LABEL seed")).EnsureSuccess()
            .Trim().ShouldBe("CIDATA");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_later_secondary_gets_the_seed_of_its_primary_and_the_next_boot_gets_the_changed_Secret()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync("mode: Restart");
        await ApplyAsync(vm, "Restart", "first-password");
        await BootAgainAsync(vm);
        string first = await SeedOfAsync(vm, vm.Primary);
        first.ShouldContain("first-password");

        // This also restarts the control loop.
        await ApplyAsync(vm, "Lockstep", "second-password");
        (await SeedOfAsync(vm, vm.Secondary)).ShouldBe(first);

        await vm.RunAsync("vm", "failover");
        await vm.UntilProtectedAsync();
        (await SeedOfAsync(vm, vm.Secondary)).ShouldBe(first);

        await ApplyAsync(vm, "Restart", "second-password");
        await BootAgainAsync(vm);
        (await SeedOfAsync(vm, vm.Primary)).ShouldContain("second-password");
        (await vm.RunAsync("vm", "status", "-o", "json") + vm.Logs()).ShouldNotContain("-password");
    }

    /// <summary>The random comment brings the seed close to its limit.</summary>
    private static async Task ApplyAsync(LocalVmUnderTest vm, string mode, string password)
    {
        using TempDirectory files = new();
        await File.WriteAllTextAsync(files.File("vm.yaml"),
            $$"""
            apiVersion: v1
            kind: Secret
            metadata: {name: init}
            stringData:
              userdata: "#cloud-config\npassword: {{password}} # {{Convert.ToBase64String(RandomNumberGenerator.GetBytes(40 << 10))}}"
            ---
            apiVersion: colo.dev/v1alpha1
            kind: ProtectedVirtualMachine
            metadata: {name: counter}
            spec:
              memory: 16Mi
              hardwareVersion: 1
              disks: [{name: boot, volume: boot}]
              cloudInit: {secretName: init}
              protection: {heartbeatTimeout: 30s, mode: {{mode}}}
            """);
        await vm.RunAsync("vm", "up", "-f", files.File("vm.yaml"));
        await vm.UntilProtectedAsync();
    }

    private static async Task BootAgainAsync(LocalVmUnderTest vm)
    {
        long former = vm.Primary.Token;
        await vm.RunAsync("vm", "restart");
        await vm.UntilAsync(status => status.Record.Primary?.Token > former && status.Phase == VmPhase.Protected, "the VM boots again");
    }

    private static async Task<string> SeedOfAsync(LocalVmUnderTest vm, VmInstance instance) =>
        Encoding.Latin1.GetString(await File.ReadAllBytesAsync($"/proc/{vm.QemuPidOf(instance)}/cwd/seed.iso"));
}
