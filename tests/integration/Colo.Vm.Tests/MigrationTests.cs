using Colo.Contracts;
using Colo.Control;
using Colo.Testing;

namespace Colo.Vm.Tests;

public sealed class MigrationTests
{
    private const string Restart = "mode: Restart";

    /// <summary>The copy of this guest would take hours.</summary>
    private static readonly TestGuest Slow = new("dirtier.s") { Spec = "migration: {maxBytesPerSecond: 1000}" };

    [Theory, Trait("Run", "rare")]
    [InlineData(1, DiskDevice.Virtio)]
    public async Task A_vm_migrates_there_and_back_and_its_disks_match_its_memory(int version, DiskDevice device)
    {
        await using LocalVmUnderTest vm = await RunningAsync(new(HardwareVersion: version, Device: device) { Disks = ["boot", "data"] });
        string first = vm.Primary.Node;

        await MigrateAsync(vm);
        vm.Primary.Node.ShouldNotBe(first);
        await MigrateAsync(vm);

        vm.Primary.Node.ShouldBe(first);
        vm.Status.Record.LastMigration!.Pause!.Value.Value.ShouldBeGreaterThan(TimeSpan.Zero);
    }

    [Fact, Trait("Run", "rare")]
    public Task A_vm_of_version_2_with_sata_disks_migrates_there_and_back() =>
        A_vm_migrates_there_and_back_and_its_disks_match_its_memory(2, DiskDevice.Sata);

    [Fact, Trait("Run", "rare")]
    public async Task A_vm_in_lockstep_migrates_and_can_take_over_afterwards()
    {
        await using LocalVmUnderTest vm = await RunningAsync(new(), "mode: Lockstep");
        await vm.RunAsync("vm", "failover");
        await vm.UntilProtectedAsync();

        await MigrateAsync(vm, "--upgrade");

        await vm.UntilProtectedAsync();
        VmInstance secondary = vm.Secondary;
        vm.KillNode(vm.Primary.Node);
        await vm.UntilAsync(status => status.Record.Primary?.Token == secondary.Token, "the secondary has taken over");
        await RequireSameBootAsync(vm);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_cancelled_migration_leaves_the_guest_running_and_the_next_one_works()
    {
        await using LocalVmUnderTest vm = await RunningAsync(Slow);
        VmInstance source = vm.Primary;
        await using RunningTool migrate = vm.Start("vm", "migrate");
        await Eventually.TrueAsync(() => migrate.Error.Contains(" left, ", StringComparison.Ordinal), "the command shows a bar");

        await vm.RunAsync("vm", "migrate", "--cancel");

        ToolResult result = await migrate.WaitAsync();
        (result.ExitCode, result.Error.Contains("failed: it was cancelled", StringComparison.Ordinal)).ShouldBe((1, true), result.Error);
        await vm.UntilGuestCountsAsync(source);
        await vm.UntilAsync(_ => vm.LiveInstances().SequenceEqual([source.Token]), "the target is gone");
        vm.Guest = vm.Guest with { Spec = "" };
        await vm.ApplyAsync(Restart);
        await MigrateAsync(vm);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_guest_that_changes_its_memory_too_fast_is_throttled_and_runs_on_after_the_timeout()
    {
        await using LocalVmUnderTest vm =
            await RunningAsync(new("dirtier.s") { Spec = "migration: {maxBytesPerSecond: 10000000, timeout: 12s}" });
        VmInstance source = vm.Primary;

        await vm.RequestAsync(VmRequest.Migrate);

        await vm.UntilAsync(status => status.Migration is { ThrottlePercent: > 0, DirtyBytesPerSecond: > 0 }, "the guest is throttled");
        await vm.UntilAsync(status => status.Record.LastMigration is not null, "the migration has ended");
        vm.Status.Record.LastMigration!.Failure.ShouldNotBeNull().ShouldContain("The guest changes it faster than the link carries");
        vm.Primary.ShouldBe(source);
        await vm.UntilGuestCountsAsync(source);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_copy_that_does_not_catch_up_ends_before_its_timeout_and_succeeds_with_a_longer_pause()
    {
        const string Limits = "maxBytesPerSecond: 10000000, timeout: 1h";
        await using LocalVmUnderTest vm = await RunningAsync(new("dirtier.s") { Spec = $"migration: {{{Limits}}}" });

        await vm.RequestAsync(VmRequest.Migrate);

        await vm.UntilAsync(status => status.Migration is { ThrottlePercent: >= 60 }, "the guest is throttled");
        await vm.UntilAsync(status => status.Migration is { ThrottlePercent: 99 }, "the guest is throttled fully");
        await vm.UntilAsync(status => status.Record.LastMigration is not null, "the migration has ended");
        vm.Status.Record.LastMigration!.Failure.ShouldNotBeNull().ShouldEndWith("Raise spec.migration.maxPause or maxBytesPerSecond");
        vm.Guest = vm.Guest with { Spec = $"migration: {{{Limits}, maxPause: 5s}}" };
        await vm.ApplyAsync(Restart);
        await MigrateAsync(vm);
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_guest_survives_a_keeper_of_the_target_that_freezes_before_the_last_pass()
    {
        await using LocalVmUnderTest vm = await RunningAsync(Slow with { NodeTimeout = "20s" });
        VmInstance source = vm.Primary;
        await vm.RequestAsync(VmRequest.Migrate);
        await vm.UntilAsync(status => status.Migration is not null, "the copy has begun");
        VmInstance target = vm.Status.Record.Migration!.Target!;

        // Its QEMU receives the memory and confirms that.
        vm.Guest = vm.Guest with { Spec = "" };
        await vm.SignalKeeperAsync(target, "STOP");
        await vm.ApplyAsync(Restart, heartbeatTimeout: "8s");
        await vm.UntilAsync(status => status.Record.Migration?.Target is null, "the source has decided");
        await (vm.Primary == source ? Task.CompletedTask : vm.SignalKeeperAsync(target, "CONT"));

        await vm.UntilAsync(status => status.Record.LastMigration is not null, "the migration has ended");
        await vm.UntilGuestCountsAsync(vm.Primary);
        vm.Primary.Token.ShouldBe(vm.Status.Record.LastMigration!.Failure is null ? target.Token : source.Token);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_source_gives_up_a_target_that_hangs_in_the_handshake()
    {
        await using LocalVmUnderTest vm = await RunningAsync(Slow);
        VmInstance source = vm.Primary;
        await vm.RequestAsync(VmRequest.Migrate);
        await vm.UntilAsync(status => status.Record.Migration is not null, "the request is answered");
        VmInstance target = vm.Status.Record.Migration!.Target!;
        SpinWait.SpinUntil(() => vm.StateOf(target) == VmState.Listening, Eventually.Bound).ShouldBeTrue();
        await Tool.SignalAsync(vm.QemuPidOf(target), "STOP");
        await Eventually.TrueAsync(() => vm.StateOf(source) == VmState.Migrating, "the source has begun");

        await vm.RunAsync("vm", "migrate", "--cancel", "--timeout", "20s");

        await vm.UntilGuestCountsAsync(source);
        vm.Guest = vm.Guest with { Spec = "" };
        await vm.ApplyAsync(Restart);
        await MigrateAsync(vm);
    }

    [Fact]
    public async Task A_migration_completes_without_the_control_plane()
    {
        await using LocalVmUnderTest vm = await RunningAsync(new() { Spec = "migration: {maxBytesPerSecond: 2000000}" });
        VmInstance source = vm.Primary;
        await vm.RequestAsync(VmRequest.Migrate);
        await vm.UntilAsync(status => status.Record.Migration is not null, "the request is answered");
        VmInstance target = vm.Status.Record.Migration!.Target!;
        SpinWait.SpinUntil(() => vm.StateOf(source) != VmState.Running, Eventually.Bound).ShouldBeTrue();

        await vm.KillControlLoopAsync();

        await Eventually.TrueAsync(() => vm.ConsoleOf(target).Length >= 3, "the guest counts on the target");
        vm.Kill(source, keeper: false);
        await vm.ApplyAsync(Restart);
        await vm.UntilAsync(status => status.Record.LastMigration is not null, "the record has followed");
        vm.Primary.Token.ShouldBe(target.Token);
        await RequireSameBootAsync(vm);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_vm_keeps_its_machine_type_in_a_migration_and_a_boot_when_the_alias_of_qemu_changes()
    {
        const string Older = "pc-i440fx-8.2";
        const string OlderAtFirst =
            $$"""[[ -e $0.upgraded || $1 == -help ]] || { set -- "$1" "$2" "$3" {{Older}} "${@:5}"; touch "$0.upgraded"; }""";
        await using LocalVmUnderTest vm = await RunningAsync(new(), changeArguments: OlderAtFirst);
        vm.Status.Record.Machine!.Type.ShouldBe(Older);

        await MigrateAsync(vm, "--upgrade");
        (await File.ReadAllTextAsync($"/proc/{vm.QemuPidOf(vm.Primary)}/cmdline")).ShouldContain(Older);
        await vm.RunAsync("vm", "test-failover");

        await vm.UntilProtectedAsync();
        (await File.ReadAllTextAsync($"/proc/{vm.QemuPidOf(vm.Primary)}/cmdline")).ShouldContain(Older);
    }

    internal static async Task<LocalVmUnderTest> RunningAsync(TestGuest guest, string protection = Restart, string changeArguments = "")
    {
        LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(protection, changeArguments, guest: guest);
        try
        {
            await UntilSteadyAsync(vm);
            await vm.UntilGuestCountsAsync(vm.Primary);
            return vm;
        }
        catch
        {
            await vm.DisposeAsync();
            throw;
        }
    }

    internal static Task UntilSteadyAsync(LocalVmUnderTest vm) => vm.UntilAsync(
        status => status is { Phase: VmPhase.Protected, Record.Migration: null } && status.Conditions.All(c => c.Status == "True"),
        "the VM is protected, and can migrate");

    internal static async Task MigrateAsync(LocalVmUnderTest vm, params string[] options)
    {
        await UntilSteadyAsync(vm);
        long source = vm.Primary.Token;
        (await vm.RunAsync(["vm", "migrate", .. options])).ShouldContain("is done: the VM has migrated to");
        await vm.UntilAsync(_ => !vm.LiveInstances().Contains(source), "the source is gone");
        await RequireSameBootAsync(vm);
    }

    /// <summary>The guest prints B when it boots, and X if its disk differs from its memory.</summary>
    private static async Task RequireSameBootAsync(LocalVmUnderTest vm)
    {
        await vm.UntilGuestCountsAsync(vm.Primary);
        vm.ConsoleOf(vm.Primary).Trim('.').ShouldBeEmpty();
    }
}
