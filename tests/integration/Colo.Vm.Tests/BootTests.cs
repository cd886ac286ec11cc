using System.Text;
using Colo.Contracts;
using Colo.Control;
using Colo.Testing;

namespace Colo.Vm.Tests;

/// <summary>Guests that panic, sleep, find nothing to boot, or get a larger disk.</summary>
[Trait("Run", "rare")]
public sealed class BootTests
{
    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Theory]
    [InlineData("Restart")]
    [InlineData("Lockstep")]
    public async Task The_console_of_a_guest_that_has_panicked_follows_it_to_the_other_node(string mode)
    {
        const string Words = "last-words-of-the-guest";
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync($"mode: {mode}", guest: new("panic.s", HardwareVersion: 2));
        await vm.UntilProtectedAsync();
        VmInstance first = vm.Primary;
        await vm.UntilAsync(_ => vm.ConsoleOf(first).Length > 0, "the guest has booted");
        await File.AppendAllTextAsync(vm.FilesOf(first).ConsoleLog, Words, Token);

        using IDisposable keys = await vm.TypeAsync("x");
        await vm.UntilAsync(status => status.Phase == VmPhase.Protected && status.Record.Primary!.Token > first.Token, "it boots again");
        await vm.RunAsync("vm", mode == "Restart" ? "migrate" : "failover");
        await vm.UntilAsync(status => status.Phase == VmPhase.Protected && status.Record.Primary!.Node != first.Node, "it has moved");

        using StreamReader console = new(await VmAccessSocket.ConnectAsync(vm.FilesOf(vm.Primary), VmChannel.Console, Token));
        (await console.ReadLineAsync(Token)).ShouldBe("--- Before this boot ---");
        (await console.ReadLineAsync(Token)).ShouldBe("B" + Words);
        Leaks.Contains(await vm.RunAsync("vm", "status", "-o", "json") + vm.Logs(), Words).ShouldBeFalse();

        // QEMU serves one client at a time.
        console.Close();
        VmInstance second = vm.Primary;
        await vm.ApplyAsync("mode: Restart");
        await vm.UntilAsync(status => status is { Phase: VmPhase.Protected, Record.Secondary: null }, "it runs alone");
        using IDisposable again = await vm.TypeAsync("x");
        await vm.UntilAsync(status => status.Phase == VmPhase.Protected && status.Record.Primary!.Token > second.Token, "it boots again");
        Encoding.ASCII.GetString(new VmKeeper.ConsoleHistory(vm.FilesOf(vm.Primary).Qemu).Replay()).ShouldContain(Words);
    }

    [Fact]
    public async Task A_guest_that_suspends_itself_is_woken()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync("mode: Restart", guest: new("sleeper.s"));
        await vm.UntilProtectedAsync();
        VmInstance first = vm.Primary;
        await vm.UntilAsync(_ => vm.ConsoleOf(first) == "B", "the guest has booted");

        using IDisposable keys = await vm.TypeAsync("x");

        await vm.UntilAsync(_ => vm.ConsoleOf(first).StartsWith("BB", StringComparison.Ordinal), "the guest runs again");
        await vm.UntilProtectedAsync();
        vm.Primary.Token.ShouldBe(first.Token);
    }

    [Fact]
    public async Task A_guest_with_nothing_to_boot_is_not_Ready()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(
            "mode: Restart", guest: new() { Script = "truncate -s 512 boot.img" });

        await vm.UntilAsync(status => status.Reason == VmStatusReason.InFirmware, "the status names the firmware");

        vm.Status.Conditions.ShouldContain(c => c.Type == ConditionType.Ready && c.Status == "False" && c.Reason == "InFirmware");
        vm.Status.Conditions.ShouldContain(c => c.Type == ConditionType.Protected && c.Status == "True");
    }

    [Fact]
    public async Task UEFI_starts_a_loader_that_has_no_boot_entry_and_the_status_shows_if_that_fails()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync("mode: Restart", guest: new(HardwareVersion: 2)
        {
            Memory = "128Mi",
            Spec = "firmware: Uefi",
            Script = "mformat -C -T 2048 -i boot.img && mmd -i boot.img ::EFI ::EFI/os && echo | mcopy -i boot.img - ::EFI/os/grubx64.efi",
        });

        await vm.UntilAsync(_ => vm.ConsoleOf(vm.Primary).Contains(@"\EFI\os\grubx64.efi", StringComparison.Ordinal), "it is started");
        await vm.UntilAsync(status => status.Reason == VmStatusReason.InFirmware, "the status names the firmware");
    }

    [Theory]
    [InlineData("Restart", "migrate")]
    [InlineData("Lockstep", "failover")]
    public async Task A_disk_grows_under_its_guest_before_and_after_a_move(string mode, string move)
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync($"mode: {mode}");
        foreach (int mebibytes in (int[])[2, 3])
        {
            await vm.UntilProtectedAsync();
            VmInstance before = vm.Primary;
            await vm.GrowDisksAsync(mebibytes);

            await vm.UntilAsync(
                status => status.Phase == VmPhase.Protected
                    && vm.Logs().Contains($"has grown to {mebibytes << 20} bytes", StringComparison.Ordinal),
                "QEMU has resized the disk");
            await vm.UntilGuestCountsAsync(before);
            vm.Primary.Token.ShouldBe(before.Token);
            await vm.RunAsync("vm", move);
            await vm.UntilAsync(status => status.Record.Primary?.Token > before.Token, "it has moved");
            await vm.UntilGuestCountsAsync(vm.Primary);
        }
    }
}
