using Colo.Contracts;
using Colo.Testing;
using Colo.Vm.Tests.Networks;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

public sealed class HangTests
{
    [Fact, Trait("Run", "rare")]
    public async Task A_guest_with_a_silent_agent_runs_on_while_it_uses_its_disk_and_boots_again_when_its_kernel_stops()
    {
        Eventually.Bound = TimeSpan.FromMinutes(4);
        await using NetworkedVm vm = new(inPods: false, hasAgent: true) { MoreSpec = "hangTimeout: 15s" };
        await vm.BootAsync("mode: Restart");
        await vm.UntilAsync(status => status.Addresses is [_, ..], "the agent has answered");

        string output = await vm.InGuestAsync(
            "killall -STOP qemu-ga; end=$(($(date +%s) + 55)); while [ $(date +%s) -lt $end ]; "
            + "do dd if=/dev/vda of=/dev/null count=1 iflag=direct 2>/dev/null; sleep 2; done; echo survived");
        output.ShouldEndWith("survived");
        await vm.InGuestAsync("echo 0 >/proc/sys/kernel/panic; (sleep 1; echo c >/proc/sysrq-trigger) & true");

        await vm.UntilAsync(status => status.Record.PrimaryFailure is not null, "the hang is noticed");
        vm.Record.PrimaryFailure!.Message.ShouldContain("hangs");
    }

    [Fact]
    public void The_wait_for_a_processor_is_that_of_the_thread_that_has_waited_longest()
    {
        using TempDirectory root = new(onTmpfs: true);
        VmDirectory directory = new(root.File("s"), "vm", 1);
        Directory.CreateDirectory(directory.Qemu);
        CpuTimes times = new(directory);

        After("a 1000000000\nb 9000000000\n").ShouldBe(0);
        After("").ShouldBe(0);
        After("a 4000000000\nb 10000000000\nnew 8000000000\n").ShouldBe(3);

        double After(string sample)
        {
            File.WriteAllText(Path.Combine(directory.Qemu, CpuTimes.FileName), sample);
            return times.TakeWait().TotalSeconds;
        }
    }

    [Fact]
    public void The_busy_processors_follow_from_two_whole_samples()
    {
        using TempDirectory root = new(onTmpfs: true);
        VmDirectory directory = new(root.File("s"), "vm", 1);
        Directory.CreateDirectory(directory.Qemu);
        CpuTimes times = new(directory);

        After("a 1\n100.50 1000 200\n").ShouldBeNull();
        After("a 1\n102.50 1250 250\n").ShouldBe(1.5);
        string[] ignored = ["", "a 1\n", "a 1\n102.50 1250 250\n", "104.50 1250 2", "104.50 NaN 1e999\n"];
        ignored.Select(After).ShouldAllBe(processors => processors == 1.5);

        double? After(string sample)
        {
            File.WriteAllText(Path.Combine(directory.Qemu, CpuTimes.FileName), sample);
            times.UpdateProcessors();
            return times.Processors;
        }
    }
}
