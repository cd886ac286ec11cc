using Colo.Agent.Cluster;
using Colo.Testing;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Agent.Tests.Cluster;

public sealed class PaceTests
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    private readonly FakeTimeProvider time = new();

    [Fact]
    public async Task Callers_that_come_together_pass_in_order_and_an_interval_apart()
    {
        Pace pace = new(Interval, time);
        DateTimeOffset start = time.GetUtcNow();

        Task[] callers = [.. Enumerable.Range(0, 4).Select(_ => pace.WaitAsync(default))];

        callers.Select(caller => caller.IsCompleted).ShouldBe([true, false, false, false]);
        await Eventually.TrueAsync(
            () =>
            {
                time.Advance(Interval / 4);
                return callers[^1].IsCompleted;
            },
            "the last caller passes");
        (time.GetUtcNow() - start).ShouldBeGreaterThanOrEqualTo(3 * Interval);
    }

    [Fact]
    public async Task A_front_that_begins_to_wait_does_not_queue_behind_those_that_have_waited_for_long()
    {
        FrontReads reads = new(time);
        Func<CancellationToken, Task> waiting = reads.NewReader();
        for (TimeSpan waited = default; waited < FrontReads.LongWait; waited += Interval)
        {
            await waiting(default);
            time.Advance(Interval);
        }

        await waiting(default);

        Task[] old = [.. Enumerable.Range(0, 100).Select(_ => waiting(default))];
        Task recent = reads.NewReader()(default);
        await Eventually.TrueAsync(
            () =>
            {
                time.Advance(Interval);
                return recent.IsCompleted;
            },
            "the new front reads");
        old[^1].IsCompleted.ShouldBeFalse();
    }

    [Fact]
    public async Task A_cancelled_caller_uses_no_turn()
    {
        Pace pace = new(Interval, time);
        await pace.WaitAsync(default);
        using CancellationTokenSource cancel = new();
        Task cancelled = pace.WaitAsync(cancel.Token);

        await cancel.CancelAsync();
        await Should.ThrowAsync<OperationCanceledException>(cancelled);
        time.Advance(Interval);

        pace.WaitAsync(default).IsCompletedSuccessfully.ShouldBeTrue();
    }
}
