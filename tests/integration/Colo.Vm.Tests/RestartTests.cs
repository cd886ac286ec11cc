using Colo.Contracts;

namespace Colo.Vm.Tests;

public sealed class RestartTests
{
    [Fact]
    public async Task A_vm_boots_again_on_the_other_node_of_its_disk()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync("mode: Restart");
        await vm.UntilProtectedAsync();
        VmInstance first = vm.Primary;
        await vm.UntilGuestCountsAsync(first);

        vm.KillNode(first.Node);

        await vm.UntilAsync(status => status.Record.Primary is { } now && now.Node != first.Node, "the VM has moved");
        await vm.UntilGuestCountsAsync(vm.Primary);
        vm.ConsoleOf(vm.Primary).ShouldStartWith("B.");
        await vm.UntilAsync(status => status.Reason == "NeedsSecondNode", "the VM is not protected");
        vm.Status.Record.LastFailover.ShouldNotBeNull().Reboots.ShouldBeTrue();
    }
}
