using Colo.Contracts;
using Colo.Testing;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

public sealed class GuestShutdownTests : IDisposable
{
    private readonly TempDirectory root = new(onTmpfs: true);
    private readonly ManualTime time = new();
    private readonly VmDirectory directory;
    private readonly GuestShutdown shutdown;

    public GuestShutdownTests()
    {
        directory = new(root.File("s"), "vm", 1);
        Directory.CreateDirectory(directory.Qemu);
        shutdown = new(directory, time);
    }

    [Theory]
    [InlineData(VmState.Running, true, 3, "PressPowerButton")]
    [InlineData(VmState.Protected, false, 3, "PressPowerButton")]
    [InlineData(VmState.Protected, true, 10, "PressPowerButton")]
    [InlineData(VmState.Migrating, false, 3, "EndMigration")]
    [InlineData(VmState.Migrating, true, 10, "EndMigration")]
    public void A_primary_acts_on_SIGTERM_after_a_wait(VmState state, bool hasOrders, int seconds, string step)
    {
        Directory.CreateDirectory(directory.TerminationMark);

        Enumerable.Range(0, seconds).Select(_ => NextSecond(new() { State = state }, hasOrders)).ToList()
            .ShouldAllBe(each => each == KeeperStep.Wait);
        $"{NextSecond(new() { State = state }, hasOrders)}".ShouldBe(step);
    }

    [Theory]
    [InlineData(VmState.Following, true), InlineData(VmState.Isolated, true), InlineData(VmState.Migrated, false)]
    public void A_secondary_or_a_target_ignores_SIGTERM(VmState state, bool isSecondary)
    {
        Directory.CreateDirectory(directory.TerminationMark);
        KeeperState own = new() { State = state, IsSecondary = isSecondary, IsTarget = !isSecondary };

        Enumerable.Range(0, 60).Select(_ => NextSecond(own, hasOrders: false)).ToList().ShouldAllBe(step => step == KeeperStep.Wait);
    }

    [Fact]
    public async Task Without_an_agent_the_button_is_pressed_once_in_a_while() => (await PressesAsync(null)).ShouldBe([1, 16, 31]);

    [Theory]
    [InlineData(false, 5), InlineData(true, 1)]
    public async Task The_agent_is_asked_once_and_before_the_button(bool rejects, int firstPress)
    {
        await using OldGuestAgent guest = new((_, _) => rejects ? OldGuestAgent.Error("it is disabled") : null);
        await shutdown.AskAsync(guest.Client, TestContext.Current.CancellationToken);
        guest.Commands.ShouldBeEmpty();

        (await PressesAsync(guest.Client))[0].ShouldBe(firstPress);
        guest.Commands.ShouldBe(["guest-shutdown"]);
    }

    [Theory]
    [InlineData("exit 0", false, "80")]
    [InlineData("until [ -e terminating ]; do sleep 0.01; done", true, "0")]
    [InlineData("echo 'qemu: terminating on signal 15 from pid 1' >&2", false, "143")]
    [InlineData("exit 1", false, "1")]
    public async Task The_script_survives_SIGTERM_and_its_exit_code_says_who_ended_the_guest(string qemu, bool isSignalled, string code)
    {
        await File.WriteAllTextAsync(Path.Combine(directory.Qemu, "command"), qemu);
        await using RunningTool script = RunningTool.Start("sh", ["-c", VmDirectory.QemuScript, "sh", directory.Qemu]);
        await Eventually.TrueAsync(() => File.Exists(Path.Combine(directory.Qemu, "started")), "QEMU has started");

        await (isSignalled ? Testing.Tool.SignalAsync($"{script.Process.Id}", "TERM") : Task.CompletedTask);

        await script.WaitAsync();
        (await File.ReadAllTextAsync(Path.Combine(directory.Qemu, "exit-code"))).Trim().ShouldBe(code);
    }

    public void Dispose() => root.Dispose();

    private KeeperStep NextSecond(KeeperState own, bool hasOrders)
    {
        time.Advance(TimeSpan.FromSeconds(1));
        return shutdown.Next(own, KeeperStep.Wait, hasOrders);
    }

    /// <returns>The seconds at which the button is pressed.</returns>
    private async Task<List<int>> PressesAsync(GuestAgent? agent)
    {
        List<int> presses = [];
        for (int second = 0; second < 40; second++, time.Advance(TimeSpan.FromSeconds(1)))
        {
            presses.AddRange(shutdown.TakePress() ? [second] : []);
            await shutdown.AskAsync(agent, TestContext.Current.CancellationToken);
        }

        return presses;
    }
}
