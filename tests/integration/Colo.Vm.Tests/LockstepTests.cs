using System.Globalization;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Vm.Tests;

/// <summary>The guest prints B when it boots, and X if its disk differs from its memory. eng/demo-vm.sh tests TCP.</summary>
public sealed class LockstepTests
{
    private const string Lockstep = "mode: Lockstep";

    /// <summary>One checkpoint follows the other so closely that many kills hit one.</summary>
    private const int BusyIntervalMs = 20;

    [Fact, Trait("Run", "rare")]
    public async Task The_disk_matches_the_memory_after_a_node_dies_at_a_random_moment()
    {
        int rounds = int.Parse(Environment.GetEnvironmentVariable("COLO_KILL_ROUNDS") ?? "1", CultureInfo.InvariantCulture);
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync($"{Lockstep}, checkpointInterval: {BusyIntervalMs}ms");
        for (int round = 1; round <= rounds; round++)
        {
            await vm.UntilAsync(status => status is { Phase: VmPhase.Protected, Checkpoint.Sequence: > 3 }, "checkpoints are taken");
            (VmInstance primary, VmInstance secondary) = (vm.Primary, vm.Secondary);
            await vm.UntilGuestCountsAsync(secondary);
            double pause = vm.Status.Checkpoint!.LastPause.Value.TotalMilliseconds;
            vm.ConsoleOf(primary).ShouldNotContain("X");

            await Task.Delay(Random.Shared.Next(2 * BusyIntervalMs), TestContext.Current.CancellationToken);
            vm.KillNode(primary.Node);

            await RequireTakeoverAsync(vm, secondary);
            TestContext.Current.TestOutputHelper!.WriteLine($"round {round}: checkpoints of {pause:0} ms, {secondary.Node} has taken over");
            if (round < rounds)
            {
                await vm.RunAsync("start-agent", primary.Node);
            }
        }
    }

    /// <summary>The control of the test above.</summary>
    [Fact, Trait("Run", "rare")]
    public async Task The_guest_notices_if_the_trigger_does_nothing()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(
            $"{Lockstep}, checkpointInterval: {BusyIntervalMs}ms",
            """
            [[ ! -e scratch0.qcow ]] || cp -p scratch0.qcow nothing.qcow
            set -- "${@/file.file=trigger-export0/file.file.driver=file,file.file.filename=nothing.qcow}"
            """);

        await vm.UntilAsync(
            status => status.Record.Secondary is { } secondary && vm.ConsoleOf(secondary).Contains('X', StringComparison.Ordinal),
            "the secondary's disk differs from its memory");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_sata_disk_matches_the_memory_after_a_takeover()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(
            $"{Lockstep}, checkpointInterval: {BusyIntervalMs}ms", guest: new(Device: DiskDevice.Sata));
        await vm.UntilAsync(status => status is { Phase: VmPhase.Protected, Checkpoint.Sequence: > 200 }, "checkpoints are taken");
        VmInstance secondary = vm.Secondary;
        await vm.UntilGuestCountsAsync(vm.Primary);

        vm.KillNode(vm.Primary.Node);

        await RequireTakeoverAsync(vm, secondary);
    }

    [Fact, Trait("Run", "faults")]
    public async Task A_pair_survives_the_restart_of_its_keepers_a_failover_a_resync_a_dead_secondary_and_a_killed_qemu()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(Lockstep);
        await vm.UntilProtectedAsync();
        VmInstance secondary = vm.Secondary;

        await vm.SignalKeeperAsync(vm.Primary, "TERM");
        await vm.SignalKeeperAsync(secondary, "KILL");
        await vm.UntilAsync(status => status.Phase != VmPhase.Protected, "the keepers are missed");
        await vm.UntilProtectedAsync();
        vm.Secondary.ShouldBe(secondary);

        (await vm.RunAsync("vm", "failover")).ShouldContain($"continued on {secondary.Node}");
        await RequireTakeoverAsync(vm, secondary);
        await vm.UntilProtectedAsync();

        (VmInstance primary, string other) = (vm.Primary, vm.Secondary.Node);
        long replaced = vm.Secondary.Token;
        await vm.RunAsync("resync", "--node", other);
        await vm.UntilAsync(status => status.Phase == VmPhase.Protected && status.Record.Secondary!.Token != replaced, "it follows anew");
        vm.KillNode(other);
        await vm.UntilAsync(status => status.Reason == "NeedsSecondNode", "it is alone");
        await vm.UntilGuestCountsAsync(primary);
        await vm.RunAsync("start-agent", other);
        await vm.UntilProtectedAsync();
        vm.Primary.ShouldBe(primary);

        secondary = vm.Secondary;
        await vm.RunAsync("vm", "test-failover");
        await RequireTakeoverAsync(vm, secondary);
    }

    [Fact, Trait("Run", "rare")]
    public async Task Suspend_removes_the_secondary_and_protect_brings_one_back()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(Lockstep);
        await vm.UntilProtectedAsync();
        (VmInstance primary, long first) = (vm.Primary, vm.Secondary.Token);

        await vm.RunAsync("vm", "suspend");
        await vm.UntilAsync(status => status.Record.Secondary is null, "it runs alone");
        await vm.RunAsync("vm", "protect");

        await vm.UntilProtectedAsync();
        vm.Primary.ShouldBe(primary);
        vm.Secondary.Token.ShouldNotBe(first);
    }

    [Fact, Trait("Run", "faults")]
    public async Task The_secondary_takes_over_from_a_frozen_qemu()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(Lockstep);
        await vm.UntilProtectedAsync();
        VmInstance secondary = vm.Secondary;

        await Tool.SignalAsync(vm.QemuPidOf(vm.Primary), "STOP");
        await vm.ApplyAsync(Lockstep, heartbeatTimeout: "5s");

        await vm.UntilAsync(status => status.Record.Secondary?.Token != secondary.Token, "the lockstep has ended");
        vm.Status.Record.Primary.ShouldNotBeNull().Token.ShouldBe(secondary.Token, vm.Status.Message);
        await RequireTakeoverAsync(vm, secondary);
    }

    /// <summary>QEMU reports the same for a checkpoint that it has failed to load. Only its trace shows the difference.</summary>
    [Fact, Trait("Run", "rare")]
    public async Task A_secondary_that_has_stopped_for_a_checkpoint_which_never_arrives_takes_over()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync($"{Lockstep}, checkpointInterval: 3s");
        await vm.UntilProtectedAsync();
        VmInstance secondary = vm.Secondary;
        string pid = vm.QemuPidOf(secondary);
        int before = Trace().Length;
        await Eventually.TrueAsync(
            () => Trace() is [.., var load, _] lines && lines.Length > before && load.StartsWith("colo_flush", StringComparison.Ordinal),
            "a checkpoint has just been loaded");

        await Tool.SignalAsync(pid, "STOP");
        await Eventually.TrueAsync(
            async () => (await Tool.BashAsync($"ss -tnpH | awk '$2 > 0 && /pid={pid},/'")).Output.Length > 0, "the next one is requested");
        await Tool.SignalAsync(vm.QemuPidOf(vm.Primary), "STOP");
        await Tool.SignalAsync(pid, "CONT");
        await Eventually.TrueAsync(() => Trace()[^1].EndsWith("=> 'stop'", StringComparison.Ordinal), "the secondary has stopped");
        vm.KillNode(vm.Primary.Node);

        await RequireTakeoverAsync(vm, secondary);

        string[] Trace() => File.ReadAllLines($"/proc/{pid}/cwd/{VmKeeper.CheckpointLog.FileName}");
    }

    [Theory, Trait("Run", "faults")]
    [InlineData("the network lan is not available", "", "[{name: lan, bridge: missing}]")]
    [InlineData("cannot set up guest memory", """[[ $* != *-incoming* ]] || set -- "${@/16777216B/900T}" -cpu qemu64,phys-bits=52""", "[]")]
    public async Task A_vm_whose_secondary_cannot_run_runs_unprotected_and_says_why(string reason, string changeArguments, string networks)
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(Lockstep, changeArguments, networks);

        await vm.UntilAsync(status => status.Reason is "SecondaryFailed" or "Impaired", "the VM cannot be protected");

        vm.Status.Message.ShouldContain(reason);
        await vm.UntilGuestCountsAsync(vm.Primary);
        vm.Status.Record.Term.ShouldBe(1);
    }

    internal static async Task RequireTakeoverAsync(LocalVmUnderTest vm, VmInstance secondary)
    {
        await vm.UntilAsync(s => s.Record.Failover is null && s.Record.Primary?.Node == secondary.Node, "the VM has moved");
        vm.Primary.Token.ShouldBe(secondary.Token, vm.Logs());
        await vm.UntilGuestCountsAsync(secondary);
        vm.ConsoleOf(secondary).ShouldNotContain("X");
    }
}
