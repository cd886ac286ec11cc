using Colo.VmKeeper;

namespace Colo.Vm.Tests;

public sealed class GuestClockTests : IAsyncDisposable
{
    private readonly ManualTime time = new();
    private readonly OldGuestAgent guest;
    private readonly GuestClock clock;
    private double lagSeconds;
    private bool refuses;

    public GuestClockTests()
    {
        clock = new(time);
        guest = new((command, arguments) =>
        {
            long now = time.GetUtcNow().ToUnixTimeMilliseconds() * 1_000_000;
            if (command == "guest-get-time")
            {
                return $"\"return\": {now - (long)(lagSeconds * 1e9)}";
            }

            lagSeconds = refuses ? lagSeconds : (now - ((long?)arguments!["time"] ?? now)) / 1e9;
            return refuses ? OldGuestAgent.Error("no hwclock") : "\"return\": {}";
        });
    }

    [Fact]
    public async Task A_pause_is_corrected_once_and_the_guest_then_keeps_its_own_time()
    {
        await PauseAsync(4);
        lagSeconds.ShouldBe(0);

        lagSeconds = 3;
        await PauseAsync(0);
        lagSeconds.ShouldBe(3);
    }

    [Fact]
    public async Task Short_pauses_add_up()
    {
        await PauseAsync(0.6);
        lagSeconds.ShouldBe(0.6);

        await PauseAsync(0.6);
        lagSeconds.ShouldBe(0);
    }

    [Fact]
    public async Task A_guest_that_differs_from_its_node_gets_only_the_pause()
    {
        lagSeconds = 60;

        await PauseAsync(2);
        await PauseAsync(2);

        lagSeconds.ShouldBe(60);
    }

    [Fact]
    public async Task A_correction_that_fails_is_reported_until_the_clock_is_right()
    {
        refuses = true;
        await PauseAsync(4);
        clock.Fault.ShouldBe("guest-set-time: no hwclock");

        lagSeconds = 0;
        await PauseAsync(0);
        clock.Fault.ShouldBeEmpty();
    }

    public ValueTask DisposeAsync() => guest.DisposeAsync();

    private Task PauseAsync(double seconds)
    {
        time.Advance(TimeSpan.FromMinutes(1));
        lagSeconds += seconds;
        clock.NotePause(TimeSpan.FromSeconds(seconds));
        return clock.CorrectAsync(guest.Client, TestContext.Current.CancellationToken);
    }
}
