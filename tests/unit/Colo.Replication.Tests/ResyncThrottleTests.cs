using Microsoft.Extensions.Time.Testing;

namespace Colo.Replication.Tests;

public sealed class ResyncThrottleTests
{
    private const int Chunk = 1 << 20;

    private readonly FakeTimeProvider time = new();
    private long guestRequests;

    [Fact]
    public void Without_guest_writes_or_a_limit_a_resync_never_pauses()
    {
        ResyncThrottle throttle = new(() => guestRequests, new(0), time);
        for (int i = 0; i < 10; i++)
        {
            throttle.PauseAfter(Chunk, Worked(20)).ShouldBe(TimeSpan.Zero);
        }
    }

    [Fact]
    public void A_resync_pauses_as_long_as_it_worked_only_while_the_guest_writes()
    {
        ResyncThrottle throttle = new(() => guestRequests, new(0), time);
        for (int i = 0; i < 10; i++)
        {
            guestRequests++;
            TimeSpan rest = throttle.PauseAfter(Chunk, Worked(20));
            rest.ShouldBe(TimeSpan.FromMilliseconds(20));
            time.Advance(rest);
        }

        throttle.PauseAfter(Chunk, Worked(20)).ShouldBe(TimeSpan.Zero);
    }

    [Fact]
    public void The_pause_after_a_slow_chunk_is_bounded()
    {
        ResyncThrottle throttle = new(() => guestRequests, new(0), time);
        guestRequests++;
        throttle.PauseAfter(Chunk, Worked(5000)).ShouldBe(TimeSpan.FromMilliseconds(50));
    }

    [Theory]
    [InlineData(10)]
    [InlineData(40)]
    public void A_resync_keeps_its_rate_however_long_a_chunk_takes(int workMilliseconds)
    {
        const long rate = 16 * Chunk;
        ResyncThrottle throttle = new(() => guestRequests, new(rate), time);
        long start = time.GetTimestamp();
        const int chunks = 160;
        for (int i = 0; i < chunks; i++)
        {
            guestRequests += i % 2;
            time.Advance(throttle.PauseAfter(Chunk, Worked(workMilliseconds)));
        }

        double seconds = time.GetElapsedTime(start).TotalSeconds;
        (chunks * (double)Chunk / seconds).ShouldBeInRange(rate * 0.6, rate * 1.001, "no more than its rate, and not far below");
    }

    [Fact]
    public async Task A_new_limit_ends_the_pause_and_applies_from_then_on()
    {
        ResyncLimit limit = new(1);
        ResyncThrottle throttle = new(() => guestRequests, limit, time);
        ValueTask resting = throttle.PauseAsync(Chunk, Worked(20), CancellationToken.None);
        resting.IsCompleted.ShouldBeFalse();

        limit.BytesPerSecond = 0;
        await resting;

        throttle.PauseAfter(Chunk, Worked(20)).ShouldBe(TimeSpan.Zero);
        limit.BytesPerSecond = 2 * Chunk;
        throttle.PauseAfter(Chunk, TimeSpan.Zero).ShouldBe(TimeSpan.FromMilliseconds(500));
    }

    private TimeSpan Worked(int milliseconds)
    {
        TimeSpan worked = TimeSpan.FromMilliseconds(milliseconds);
        time.Advance(worked);
        return worked;
    }
}
