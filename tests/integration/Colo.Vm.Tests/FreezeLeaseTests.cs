using Colo.Contracts;
using Colo.Testing;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

/// <summary>A script plays the guest agent.</summary>
public sealed class FreezeLeaseTests
{
    private const string Refusal = """ "error": {"class": "GenericError", "desc": "fsfreeze hook has failed"} """;

    [Theory]
    [InlineData(2, 2, true, FreezeState.Held, "")]
    [InlineData(2, 0, true, FreezeState.Failed, "the guest has thawed its filesystems early")]
    [InlineData(0, 0, true, FreezeState.Failed, "its guest agent has found no filesystem to freeze")]
    [InlineData(2, 2, false, FreezeState.Failed, "the snapshot took longer than 10 s")]
    public async Task A_lease_thaws_the_guest_and_counts_only_if_it_has_held(
        int frozen, int thawed, bool isEnded, FreezeState state, string fault)
    {
        (FreezeReport report, string[] commands) = await RunAsync($"\"return\": {frozen}", $"\"return\": {thawed}", isEnded);

        commands.ShouldBe(["guest-fsfreeze-freeze", "guest-fsfreeze-thaw"]);
        (report.State, report.Fault).ShouldBe((state, fault));
    }

    [Fact]
    public async Task A_refused_freeze_reports_the_reason_of_the_guest()
    {
        (FreezeReport report, _) = await RunAsync(Refusal, "\"return\": 0", isEnded: true);

        report.State.ShouldBe(FreezeState.Failed);
        report.Fault.ShouldContain("fsfreeze hook has failed");
    }

    private static async Task<(FreezeReport Report, string[] Commands)> RunAsync(string toFreeze, string toThaw, bool isEnded)
    {
        await using OldGuestAgent guest = new((command, _) => command == "guest-fsfreeze-freeze" ? toFreeze : toThaw);
        FreezeLease lease = new(1);
        Task running = lease.RunAsync(guest.Client, TestContext.Current.CancellationToken);
        await Eventually.TrueAsync(() => lease.Report.State == FreezeState.Frozen || lease.IsOver, "the guest has answered");
        if (isEnded)
        {
            lease.End();
        }

        await running;
        return (lease.Report, [.. guest.Commands]);
    }
}
