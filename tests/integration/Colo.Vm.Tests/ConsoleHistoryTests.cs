using System.Text;
using Colo.Contracts;
using Colo.Testing;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

public sealed class ConsoleHistoryTests : IDisposable
{
    private readonly TempDirectory files = new();

    [Fact]
    public void An_instance_that_has_ended_passes_its_console_on_without_escape_sequences()
    {
        ConsoleHistory first = Instance("a", "\e[2JKernel panic\e[6n"), second = Instance("b", "login:");
        first.Exchange(new(), VmState.Running).ShouldBeEmpty();

        second.Exchange(new() { FormerConsole = first.Exchange(new(), VmState.PoweredOff) }, VmState.Idle).ShouldBeEmpty();

        Encoding.ASCII.GetString(second.Replay()).ShouldBe("--- Before this boot ---\r\nKernel panic\r\n--- This boot ---\r\nlogin:");
    }

    [Theory]
    [InlineData("\e[6n")]
    [InlineData("\e[?2026$p")]
    [InlineData("\u009b")]
    [InlineData("\u0005")]
    public void A_replay_has_nothing_that_a_terminal_would_answer(string query) =>
        Encoding.UTF8.GetString(Instance("a", $"Größe{query} #").Replay()).ShouldBe("Größe #");

    [Fact]
    public void A_reboot_in_the_same_QEMU_keeps_the_end_of_the_former_boot_once()
    {
        ConsoleHistory history = Instance("a", new string('.', 1 << 16) + "Kernel panic");

        history.NoteReset();
        history.NoteReset();
        File.AppendAllText(files.File("a/qemu/console.log"), new string('-', 1 << 16));

        history.Exchange(new() { WantsConsole = true }, VmState.Running).ToStringUtf8()
            .ShouldBe("Kernel panic".PadLeft(KeeperMessage.MaxConsoleBytes, '.'));
    }

    public void Dispose() => files.Dispose();

    private ConsoleHistory Instance(string name, string output)
    {
        string qemu = Directory.CreateDirectory(files.File($"{name}/qemu")).FullName;
        File.WriteAllText(Path.Combine(qemu, "console.log"), output);
        return new(qemu);
    }
}
