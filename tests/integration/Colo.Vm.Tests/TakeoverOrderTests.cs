using Colo.Contracts;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

/// <summary>QEMU skips the disks' checkpoint if its COLO thread loads the memory after the failover.</summary>
public sealed class TakeoverOrderTests
{
    private const string Failover = "x-colo-lost-heartbeat";
    private const string ColoStatus = "query-colo-status";

    /// <summary>The first command after the lockstep. The script rejects it, which ends the test.</summary>
    private const string CleanUp = "qom-list";

    private const string Stopped = "colo_vm_state_change Change 'run' => 'stop'\n";

    private static readonly KeeperState TakingOver = new() { State = VmState.Separating, IsSecondary = true };

    private readonly List<string> commands = [];
    private bool isGuestRunning = true;

    [Fact]
    public async Task The_keeper_requests_the_failover_only_after_the_colo_thread_has_ended()
    {
        const int PollsUntilEnd = 3;

        VmReport report = await ScriptedQemu.RunUntilFailedAsync(TakingOver, command =>
            (Reply(command), command == ColoStatus && commands.Count(c => c == ColoStatus) == PollsUntilEnd ? Exit("error") : null));

        commands.TakeWhile(c => c != Failover).Count(c => c == ColoStatus).ShouldBeGreaterThanOrEqualTo(PollsUntilEnd);
        report.Message.ShouldStartWith(CleanUp);
    }

    [Fact]
    public async Task A_vm_does_not_take_over_if_the_colo_thread_has_outlasted_the_failover()
    {
        VmReport report = await ScriptedQemu.RunUntilFailedAsync(
            TakingOver, command => (Reply(command), command == ColoStatus && commands.Contains(Failover) ? Exit("request") : null));

        report.Message.ShouldContain("its memory may not match the disks");
    }

    [Theory]
    [InlineData(Stopped, true)]
    [InlineData(Stopped + "colo_flush_ram_cache_begin dirty_pages 7\n", false)]
    [InlineData(Stopped + "colo_flu", false)]
    [InlineData("", false)]
    public async Task A_vm_that_a_checkpoint_has_stopped_takes_over_only_if_its_load_has_not_begun(string log, bool takesOver)
    {
        isGuestRunning = false;

        VmReport report = await ScriptedQemu.RunUntilFailedAsync(
            TakingOver, command => (Reply(command), command == "query-yank" ? Exit("error") : null), checkpoints: log);

        commands.Contains(Failover).ShouldBe(takesOver, "the failover resumes the guest");
        report.Message.ShouldContain(takesOver ? CleanUp : "only a part of the last checkpoint");
    }

    private static string Exit(string reason) => $$$"""{"event": "COLO_EXIT", "data": {"reason": "{{{reason}}}"}}""";

    private string Reply(string command)
    {
        commands.Add(command);
        return command switch
        {
            "query-yank" => """ "return": [] """,
            ColoStatus => $$""" "return": {"mode": "{{(commands.Contains(Failover) ? "none" : "secondary")}}"} """,
            "query-status" => $$""" "return": {"running": {{(isGuestRunning ? "true" : "false")}}} """,
            CleanUp => """ "error": {"desc": "the script has ended"} """,
            _ => """ "return": {} """,
        };
    }
}
