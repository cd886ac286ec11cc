using Colo.Contracts;
using Colo.Testing;

namespace Colo.Vm.Tests;

/// <summary>Hardware version 3 with a boot sector as its guest. <see cref="LinuxHardwareTests"/> has the guest's view.</summary>
public sealed class Version3Tests
{
    [Fact, Trait("Run", "rare")]
    public async Task A_vm_with_a_TPM_keeps_its_generation_ID_through_a_migration_and_gets_another_with_a_revert()
    {
        await using LocalVmUnderTest vm =
            await MigrationTests.RunningAsync(new(HardwareVersion: 3) { Spec = "tpm: true\n  shutdownTimeout: 1s" });
        VmMachine first = vm.Status.Record.Machine!;
        first.Type.ShouldStartWith("pc-q35-");
        await vm.RunAsync("vm", "snapshot", "--name=monday");

        await MigrationTests.MigrateAsync(vm);
        (await File.ReadAllTextAsync($"/proc/{vm.QemuPidOf(vm.Primary)}/cmdline")).ShouldContain($"vmgenid,guid={first.GenerationId}");
        long migrated = vm.Primary.Token;
        await vm.RunAsync("vm", "revert", "monday");

        await vm.UntilAsync(status => status.Record.Primary?.Token > migrated, "the VM has booted again");
        await vm.UntilGuestCountsAsync(vm.Primary);
        vm.Status.Record.Machine!.GenerationId.ShouldNotBe(first.GenerationId);
        vm.Status.Record.Machine.Uuid.ShouldBe(first.Uuid);
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_TPM_has_no_privileges_and_ends_with_its_QEMU()
    {
        await using LocalVmUnderTest vm = await MigrationTests.RunningAsync(new(HardwareVersion: 3) { Spec = "tpm: true" });
        string tpm = (await File.ReadAllTextAsync(Path.Combine(vm.FilesOf(vm.Primary).Qemu, "tpm.pid"))).Trim();
        string[] status = await File.ReadAllLinesAsync($"/proc/{tpm}/status");
        status.ShouldContain("CapEff:\t0000000000000000");
        status.ShouldContain("NoNewPrivs:\t1");

        await Testing.Tool.SignalAsync(vm.QemuPidOf(vm.Primary), "KILL");

        await Eventually.TrueAsync(() => new FileInfo($"/proc/{tpm}/exe").LinkTarget is null, "swtpm has ended");
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(3, DiskDevice.Sata)]
    [InlineData(3, DiskDevice.Pvscsi)]
    [InlineData(3, DiskDevice.LsiSas)]
    [InlineData(2, DiskDevice.Ide)]
    public async Task A_busy_disk_matches_the_memory_after_a_migration_and_a_takeover(int version, DiskDevice device)
    {
        await using LocalVmUnderTest vm = await MigrationTests.RunningAsync(
            new(HardwareVersion: version, Device: device), "mode: Lockstep, checkpointInterval: 50ms");
        await MigrationTests.MigrateAsync(vm);
        await vm.UntilAsync(status => status is { Phase: VmPhase.Protected, Checkpoint.Sequence: > 30 }, "checkpoints are taken");
        VmInstance secondary = vm.Secondary;
        vm.ConsoleOf(vm.Primary).ShouldNotContain("X");

        vm.KillNode(vm.Primary.Node);

        await LockstepTests.RequireTakeoverAsync(vm, secondary);
    }
}
