using Colo.VmKeeper;

namespace Colo.Vm.Tests;

public sealed class HangDetectorTests
{
    private static readonly TimeSpan Poll = TimeSpan.FromSeconds(12);
    private static readonly TimeSpan Timeout = TimeSpan.FromMinutes(2);

    private readonly ManualTime time = new();
    private readonly HangDetector detector;

    public HangDetectorTests()
    {
        detector = new(time);
        detector.NoteAnswer(boot: 0);
    }

    [Fact]
    public void A_guest_whose_kernel_has_stopped_hangs_after_the_timeout()
    {
        HangsWithin(minutes: 2).ShouldBeFalse();
        HangsWithin(minutes: 1).ShouldBeTrue();
    }

    [Fact]
    public void A_guest_whose_agent_has_not_answered_in_this_boot_never_hangs() => HangsWithin(minutes: 600, boot: 1).ShouldBeFalse();

    [Theory]
    [InlineData(1, 0, 0), InlineData(0, 1, 0), InlineData(0, 0, 1)]
    public void A_guest_that_uses_a_disk_or_the_network_or_its_console_does_not_hang(int requests, int packets, int bytes)
    {
        HangsWithin(minutes: 600, activity: poll => new(poll / 5 * requests, poll / 5 * packets, poll / 5 * bytes)).ShouldBeFalse();
        HangsWithin(minutes: 3).ShouldBeTrue();
    }

    [Fact]
    public void An_agent_that_we_have_blocked_gets_an_hour()
    {
        HangsWithin(minutes: 59, isBlocked: true).ShouldBeFalse();
        HangsWithin(minutes: 2, isBlocked: true).ShouldBeTrue();
    }

    [Fact]
    public void Only_the_time_counts_in_which_the_guest_could_have_run()
    {
        HangsWithin(minutes: 30, starved: 0.95).ShouldBeFalse();
        HangsWithin(minutes: 2, starved: 0.5).ShouldBeTrue();
    }

    [Fact]
    public void A_pause_of_the_node_is_no_hang()
    {
        HangsWithin(minutes: 1).ShouldBeFalse();
        time.Advance(TimeSpan.FromHours(1));

        HangsWithin(minutes: 0.2).ShouldBeFalse();
    }

    [Fact]
    public void An_excuse_restarts_the_timeout()
    {
        HangsWithin(minutes: 2).ShouldBeFalse();
        detector.Excuse();

        HangsWithin(minutes: 2).ShouldBeFalse();
    }

    private bool HangsWithin(
        double minutes, long boot = 0, Func<int, GuestCounters>? activity = null, double starved = 0, bool isBlocked = false)
    {
        for (int poll = 0; poll < TimeSpan.FromMinutes(minutes) / Poll && !detector.IsHung; poll++)
        {
            time.Advance(Poll);
            detector.NoteSilence(boot, activity?.Invoke(poll) ?? default, Poll * starved, isBlocked, Timeout);
        }

        return detector.IsHung;
    }
}
