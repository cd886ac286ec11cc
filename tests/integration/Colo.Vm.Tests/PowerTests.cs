using Colo.Contracts;
using Colo.Testing;

namespace Colo.Vm.Tests;

/// <summary>A real QEMU runs a guest that obeys the power button.</summary>
public sealed class PowerTests
{
    private static readonly TestGuest Guest = new("button.s", HardwareVersion: 2) { NodeTimeout = "30s" };

    [Theory, Trait("Run", "rare")]
    [InlineData("mode: Restart"), InlineData("mode: Lockstep")]
    public async Task A_guest_that_powers_off_stays_off_until_it_is_started(string protection)
    {
        await using LocalVmUnderTest vm = await BootAsync(protection);
        using (await vm.TypeAsync("x"))
        {
            await vm.UntilAsync(status => status.Reason == "PoweredOff", "the VM is off");
        }

        await vm.KillControlLoopAsync();
        await vm.RunAsync("up");
        await vm.UntilAsync(status => status is { Phase: VmPhase.Stopped, Reason: "PoweredOff" }, "the VM is still off");
        await vm.RunAsync("vm", "start");

        await vm.UntilProtectedAsync();
        (vm.Status.Record.Term, vm.Status.Record.PrimaryFailure).ShouldBe((2, null));
    }

    [Fact, Trait("Run", "rare")]
    public async Task SIGTERM_alone_shuts_the_guest_down_and_it_boots_again_later()
    {
        await using LocalVmUnderTest vm = await BootAsync("mode: Restart");
        VmInstance first = vm.Primary;
        await vm.SignalKeeperAsync(first, "TERM");
        await vm.UntilAsync(status => status.Reason == "PrimarySilent", "the keeper has ended");
        await vm.UntilProtectedAsync();
        vm.Primary.ShouldBe(first);

        await ShutDownWithoutControlAsync(vm);

        await vm.UntilAsync(status => status.Record.Term == 2 && status.Phase == VmPhase.Protected, "the VM has booted again");
        (vm.Status.Record.LastStop!.IsForced, vm.Status.Record.PrimaryFailure).ShouldBe((false, null));
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(true), InlineData(false)]
    public async Task SIGTERM_to_the_primary_of_a_lockstep_ends_in_a_takeover(bool hasControl)
    {
        await using LocalVmUnderTest vm = await BootAsync("mode: Lockstep");
        VmInstance secondary = vm.Secondary;

        await (hasControl ? vm.SignalScriptAsync(vm.Primary, "TERM") : ShutDownWithoutControlAsync(vm));

        await vm.UntilAsync(status => status.Record.LastFailover is not null, "the VM has moved");
        (vm.Primary.Token, vm.Status.Record.PrimaryFailure).ShouldBe((secondary.Token, null));
        await vm.UntilGuestCountsAsync(vm.Primary);
    }

    private static async Task<LocalVmUnderTest> BootAsync(string protection)
    {
        LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(protection, guest: Guest);
        await vm.UntilProtectedAsync();
        await vm.UntilGuestCountsAsync(vm.Primary);
        return vm;
    }

    private static async Task ShutDownWithoutControlAsync(LocalVmUnderTest vm)
    {
        await vm.KillControlLoopAsync();
        await vm.SignalScriptAsync(vm.Primary, "TERM");
        await Eventually.TrueAsync(() => vm.StateOf(vm.Primary) == VmState.PoweredOff, "the guest has shut down");
        await vm.RunAsync("up");
    }
}
