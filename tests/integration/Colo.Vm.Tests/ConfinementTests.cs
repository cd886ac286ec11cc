using Colo.Contracts;
using Colo.Testing;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

/// <summary>What a guest gets if it takes control of its QEMU.</summary>
public sealed class ConfinementTests
{
    private static readonly string[] AllIds = ["         0          0 4294967295"];

    [Fact(NeedsRoot = true)]
    public async Task Qemu_has_no_privileges_and_still_migrates_and_reaches_a_restarted_agent()
    {
        await using LocalVmUnderTest vm = await MigrationTests.RunningAsync(
            new(HardwareVersion: 2) { Spec = "cloudInit: {userData: '#cloud-config'}", NodeTimeout = "60s" });
        QemuRights.RequireNone(vm.QemuPidOf(vm.Primary));
        await vm.RunAsync("vm", "migrate");
        await MigrationTests.UntilSteadyAsync(vm);
        VmInstance target = vm.Primary;
        QemuRights.RequireNone(vm.QemuPidOf(target));

        await vm.KillAgentAsync(target.Node);
        await vm.RunAsync("start-agent", target.Node);

        await vm.UntilGuestCountsAsync(target);
        vm.Primary.Token.ShouldBe(target.Token);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_qemu_that_cannot_change_its_user_runs_no_guest()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(
            "mode: Restart", """[[ $LIMITED ]] || LIMITED=1 exec setpriv --bounding-set=-setuid "$0" "$@" """);

        await vm.UntilAsync(status => status.Record.PrimaryFailure is not null, "the VM has failed");

        vm.Status.Record.PrimaryFailure!.Message.ShouldContain("Failed to setuid");
    }

    [Fact]
    public void Each_vm_has_its_own_user() =>
        Enumerable.Range(0, 1000).Select(number => QemuUser.Of($"vm-{number}", AllIds)!.Value).ShouldBeUnique();

    [Fact]
    public void In_a_rootless_container_the_user_is_one_of_its_ids() =>
        QemuUser.Of("vm", ["0 1000 1", "1 100000 65536"])!.Value.ShouldBeInRange(32768u, 60000u);

    [Fact]
    public void The_firewall_rejects_each_metadata_service_for_the_guest_and_for_qemu()
    {
        string[] chains = PodFirewall.RulesOf(new() { Name = "default" }, "colo0").Split("chain ");

        foreach (string name in (string[])["outgoing ", "output "])
        {
            string chain = chains.Single(text => text.StartsWith(name, StringComparison.Ordinal));
            MetadataServices.Networks.ShouldAllBe(network => chain.Contains($" daddr {network} reject", StringComparison.Ordinal));
        }
    }
}
