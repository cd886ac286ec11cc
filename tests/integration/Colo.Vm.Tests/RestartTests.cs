using Colo.Contracts;
using Colo.Testing;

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

    [Fact, Trait("Run", "rare")]
    public async Task A_vm_boots_again_instead_of_reading_an_older_disk_that_a_user_has_accepted()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync("mode: Restart", policy: FailoverMode.Manual);
        await vm.UntilProtectedAsync();
        VmInstance first = vm.Primary;
        string disk = vm.DiskOn(first.Node);
        (await Tool.RunAsync("cp", disk, disk + ".old")).EnsureSuccess();
        await vm.UntilGuestCountsAsync(first);

        await vm.RunAsync("stop-agent", first.Node);
        File.Move(disk + ".old", disk, overwrite: true);
        await File.WriteAllTextAsync(Path.Combine(Path.GetDirectoryName(disk)!, "accept-disk"), vm.Status.Record.Machine!.Disks[0].Uid);
        await vm.RunAsync("start-agent", first.Node);

        await vm.UntilAsync(
            status => vm.ConsoleOf(first).Contains('X', StringComparison.Ordinal) || status.Record.Primary?.Token > first.Token,
            "the VM has booted again");
        vm.ConsoleOf(first).ShouldNotContain("X", Case.Sensitive);
        vm.Status.Record.PrimaryFailure.ShouldNotBeNull().Message.ShouldContain("lost writes");
        await vm.UntilGuestCountsAsync(vm.Primary);
    }
}
