using System.Buffers.Binary;
using System.Globalization;
using Colo.Contracts;
using Colo.Control;
using Colo.Testing;

namespace Colo.Vm.Tests;

/// <summary>`make migration` sets COLO_KILL_ROUNDS. The guest prints a dot after every fourth write.</summary>
[Trait("Run", "rare")]
public sealed class MigrationKillTests
{
    private const int WritesPerDot = 4, CounterOffset = 512;

    private enum Victim
    {
        SourceNode,
        TargetNode,
        SourceAgent,
        TargetAgent,
        SourceKeeper,
        TargetKeeper,
        SourceQemu,
        TargetQemu,
        ControlPlane,
    }

    [Fact]
    public async Task One_vm_runs_and_has_every_write_after_a_kill_at_a_random_step()
    {
        int rounds = int.Parse(Environment.GetEnvironmentVariable("COLO_KILL_ROUNDS") ?? "2", CultureInfo.InvariantCulture);

        // On a busy machine, a killed agent needs more than the default timeout to return. Its node would rightly count as dead.
        await using LocalVmUnderTest vm =
            await MigrationTests.RunningAsync(new() { Spec = "migration: {maxBytesPerSecond: 2000000}", NodeTimeout = "10s" });
        Victim[] victims = Enum.GetValues<Victim>();
        Random.Shared.Shuffle(victims);
        for (int round = 0; round < rounds; round++)
        {
            await MigrationTests.UntilSteadyAsync(vm);
            await RunRoundAsync(vm, round + 1, victims[round % victims.Length]);
        }
    }

    private static async Task RunRoundAsync(LocalVmUnderTest vm, int round, Victim victim)
    {
        VmInstance source = vm.Primary;
        using StreamReader ofSource = vm.OpenConsoleLog(source);
        uint before = CounterOn(vm, source.Node);
        await ofSource.ReadToEndAsync();
        DateTimeOffset asked = await vm.RequestAsync(VmRequest.Migrate);
        await vm.UntilAsync(status => status.Record.LastRequest?.Time == asked, "the request is answered");
        VmInstance target = vm.Status.Record.Migration.ShouldNotBeNull(vm.Status.Record.LastRequest!.Message).Target!;
        (string step, TimeSpan delay) = await AwaitRandomStepAsync(vm, source, target);

        await KillAsync(vm, victim, source, target);

        await vm.UntilAsync(status => status.Record.LastMigration?.StartTime >= asked, "the migration has ended");
        await vm.UntilAsync(
            status => status.Conditions is [{ Status: "True" }, ..] && vm.LiveInstances().SequenceEqual([vm.Primary.Token]) && Counts(vm),
            "one VM runs");
        string printed = await ofSource.ReadToEndAsync(), ofSurvivor = vm.Primary.Token == source.Token ? "" : vm.ConsoleOf(vm.Primary);
        (printed + ofSurvivor).ShouldNotContain("X", Case.Sensitive);
        bool hasBooted = vm.Primary.Token > target.Token;
        ofSurvivor.Contains('B', StringComparison.Ordinal).ShouldBe(hasBooted);
        if (victim is Victim.SourceAgent or Victim.TargetAgent or Victim.SourceKeeper or Victim.TargetKeeper or Victim.ControlPlane)
        {
            hasBooted.ShouldBeFalse($"{victim} has caused a reboot: {vm.Status.Record.PrimaryFailure?.Message}\n{vm.Logs()}");
        }

        string outcome = hasBooted ? "booted again" : vm.Primary.Token == target.Token ? "migrated" : "stayed";
        TestContext.Current.TestOutputHelper!.WriteLine(
            $"round {round}: {victim} died {delay.TotalMilliseconds:0} ms after {step}: {outcome}");
        if (victim is Victim.SourceNode or Victim.TargetNode)
        {
            await vm.RunAsync("start-agent", victim == Victim.SourceNode ? source.Node : target.Node);
        }

        // A reboot takes its counter from the disk. So the writes of this round are missing for good if they were lost.
        await MigrationTests.UntilSteadyAsync(vm);
        await vm.UntilGuestCountsAsync(vm.Primary);
        long confirmed = (printed + (vm.Primary.Token == source.Token ? await ofSource.ReadToEndAsync() : vm.ConsoleOf(vm.Primary)))
            .Count(c => c == '.');
        ((long)CounterOn(vm, vm.Primary.Node)).ShouldBeGreaterThanOrEqualTo(before + (WritesPerDot * (confirmed - 1)));
    }

    /// <summary>Watches the keepers' own files, because the pause is shorter than a poll of the status.</summary>
    private static async Task<(string Step, TimeSpan Delay)> AwaitRandomStepAsync(LocalVmUnderTest vm, VmInstance source, VmInstance target)
    {
        (string Name, Func<bool> HasBegun, int LongestMilliseconds)[] steps =
        [
            ("the decision", () => true, 800),
            ("the start of the copy", () => vm.StateOf(source) is not VmState.Running, 200),
            ("the end of the copy", () => vm.StateOf(source) is VmState.Migrated or null, 10),
            ("the end of the copy", () => vm.StateOf(source) is VmState.Migrated or null, 100),
            ("the resumption", () => vm.StateOf(target) is VmState.Running, 200),
        ];
        (string name, Func<bool> hasBegun, int longest) = steps[Random.Shared.Next(steps.Length)];
        SpinWait.SpinUntil(hasBegun, Eventually.Bound).ShouldBeTrue($"{name} has not come\n{vm.Logs()}");
        TimeSpan delay = TimeSpan.FromMilliseconds(Random.Shared.Next(longest));
        await Task.Delay(delay, TestContext.Current.CancellationToken);
        return (name, delay);
    }

    private static async Task KillAsync(LocalVmUnderTest vm, Victim victim, VmInstance source, VmInstance target)
    {
        VmInstance instance =
            victim is Victim.SourceNode or Victim.SourceAgent or Victim.SourceKeeper or Victim.SourceQemu ? source : target;
        switch (victim)
        {
            case Victim.SourceNode or Victim.TargetNode:
                vm.KillNode(instance.Node);
                break;
            case Victim.SourceAgent or Victim.TargetAgent:
                await vm.KillAgentAsync(instance.Node);
                await vm.RunAsync("start-agent", instance.Node);
                break;
            case Victim.ControlPlane:
                await vm.KillControlLoopAsync();
                await Eventually.TrueAsync(
                    () => vm.StateOf(source) == VmState.Running || vm.StateOf(target) == VmState.Running, "the guest runs without it");
                await vm.ApplyAsync("mode: Restart");
                break;
            default:
                vm.Kill(instance, keeper: victim is Victim.SourceKeeper or Victim.TargetKeeper);
                break;
        }
    }

    /// <summary>The status may still show an instance that was just killed.</summary>
    private static bool Counts(LocalVmUnderTest vm)
    {
        int length = vm.ConsoleOf(vm.Primary).Length;
        return SpinWait.SpinUntil(() => vm.ConsoleOf(vm.Primary).Length >= length + 3, TimeSpan.FromSeconds(1));
    }

    private static uint CounterOn(LocalVmUnderTest vm, string node)
    {
        using FileStream disk = new(vm.DiskOn(node), FileMode.Open, FileAccess.Read, FileShare.ReadWrite);
        byte[] counter = new byte[sizeof(uint)];
        RandomAccess.Read(disk.SafeFileHandle, counter, CounterOffset);
        return BinaryPrimitives.ReadUInt32LittleEndian(counter);
    }
}
