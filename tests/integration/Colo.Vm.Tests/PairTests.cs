using System.Globalization;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Vm.Tests;

/// <summary>A VM that is Protected has a secondary that could continue, and QEMU bears what happens to a guest.</summary>
[Trait("Run", "rare")]
public sealed class PairTests
{
    private const string Lockstep = "mode: Lockstep, checkpointInterval: 100ms";

    [Fact]
    public async Task An_emulated_secondary_runs_the_code_of_the_last_checkpoint()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(Lockstep, guest: new("patcher.s"));
        await vm.UntilProtectedAsync();
        VmInstance secondary = vm.Secondary;

        await vm.UntilAsync(_ => vm.ConsoleOf(secondary).Length >= 15, "the guest has changed its code 15 times");

        vm.ConsoleOf(secondary).ShouldNotContain("X");
    }

    /// <summary>The control of the test above.</summary>
    [Fact]
    public async Task Without_the_plugin_it_runs_former_code()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(
            Lockstep, """[[ $3 != -plugin ]] || set -- "$1" "$2" "${@:5}" """, guest: new("patcher.s"));
        await vm.UntilProtectedAsync();
        VmInstance secondary = vm.Secondary;

        await vm.UntilAsync(_ => vm.ConsoleOf(secondary).Length >= 15, "the guest has changed its code 15 times");

        vm.ConsoleOf(secondary).ShouldContain("X");
    }

    /// <summary>The emulator lacks PCID, as a node may lack any feature.</summary>
    [Theory]
    [InlineData("vendor=GenuineIntel", "GenuineIntel on node-")]
    [InlineData("pcid=on", "without pcid on node-")]
    public async Task Nodes_with_different_processors_form_no_pair(string property, string difference)
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(
            Lockstep, $"""[[ $* != *-incoming* ]] || set -- "$@" -cpu qemu64,{property}""");

        await vm.UntilAsync(status => status.Reason is "SecondaryFailed" or "Protected", "the nodes are compared");

        vm.Status.Message.ShouldContain("different processors");
        vm.Status.Message.ShouldContain(difference);
    }

    [Fact]
    public async Task Checkpoints_do_not_fill_the_memory_of_the_primary()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync("mode: Lockstep, checkpointInterval: 20ms");
        await vm.UntilAsync(status => status.Checkpoint?.Sequence > 100, "the guest has booted");
        (long before, long sequence) = (ResidentKibibytes(vm), vm.Status.Checkpoint!.Sequence);

        await vm.UntilAsync(status => status.Checkpoint?.Sequence > sequence + 300, "300 checkpoints are taken");

        (ResidentKibibytes(vm) - before).ShouldBeLessThan(10 << 10);
    }

    /// <summary>A client with a higher token fences the VM, so that its next request fails.</summary>
    [Fact]
    public async Task A_disk_error_ends_the_lockstep_and_does_not_abort_qemu()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync("mode: Lockstep, checkpointInterval: 10ms");
        await vm.UntilProtectedAsync();
        await vm.UntilGuestCountsAsync(vm.Primary);

        (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", "write 64k 4k", vm.DiskUriFor(vm.Primary.Token + 1))).EnsureSuccess();

        await vm.UntilAsync(status => status.Record.PrimaryFailure is not null, "the VM has ended");
        vm.Status.Record.PrimaryFailure!.Message.ShouldContain("disk-boot has failed");
    }

    [Fact]
    public async Task A_guest_that_panics_boots_again()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(Lockstep, guest: new("panic.s", HardwareVersion: 2));
        await vm.UntilAsync(status => status.Phase == VmPhase.Protected && vm.ConsoleOf(vm.Primary) == "B", "the guest has booted");
        long lastToken = vm.Status.Record.LastToken;

        using IDisposable console = await vm.TypeAsync("p");

        await vm.UntilAsync(status => status.Record.Primary?.Token > lastToken && vm.ConsoleOf(vm.Primary) == "B", "it has booted again");
        vm.Status.Record.PrimaryFailure.ShouldNotBeNull().Message.ShouldContain("panicked");
    }

    private static long ResidentKibibytes(LocalVmUnderTest vm) =>
        4 * long.Parse(File.ReadAllText($"/proc/{vm.QemuPidOf(vm.Primary)}/statm").Split(' ')[1], CultureInfo.InvariantCulture);
}
