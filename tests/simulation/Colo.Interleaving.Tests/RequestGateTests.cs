using Colo.Replication;

namespace Colo.Interleaving.Tests;

public sealed class RequestGateTests
{
    [Fact]
    public void A_drain_ends_when_no_request_is_in_flight_and_not_before() =>
        Interleavings.Explore(maxPreemptions: 3, () =>
        {
            RequestGate gate = new();
            return HoldTwiceBesideARequest(gate.EnterAsync, gate.Exit, gate.Hold, gate.DrainAsync, gate.Release);
        }).ShouldBeGreaterThan(100);

    [Fact]
    public void Requests_that_a_held_gate_keeps_out_enter_when_it_is_released() =>
        Interleavings.Explore(maxPreemptions: 3, () =>
        {
            RequestGate gate = new();
            int inFlight = 0;
            return [RequestAsync, RequestAsync, HoldAsync];

            async Task RequestAsync()
            {
                await gate.EnterAsync();
                inFlight++;
                Interleavings.Point();
                inFlight--;
                gate.Exit();
            }

            async Task HoldAsync()
            {
                gate.Hold();
                await gate.DrainAsync();
                inFlight.ShouldBe(0);
                Interleavings.Point();
                inFlight.ShouldBe(0);
                gate.Release();
            }
        }).ShouldBeGreaterThan(100);

    [Fact]
    public void The_explorer_finds_the_exit_that_completed_the_next_drain()
    {
        InterleavingException found = Should.Throw<InterleavingException>(() => Interleavings.Explore(maxPreemptions: 3, () =>
        {
            FormerGate gate = new();
            return HoldTwiceBesideARequest(gate.EnterAsync, gate.Exit, gate.Hold, gate.DrainAsync, gate.Release);
        }));
        found.Message.ShouldContain("while a request was in flight");
    }

    private static Func<Task>[] HoldTwiceBesideARequest(
        Func<ValueTask> enter, Action exit, Action hold, Func<Task> drain, Action release)
    {
        enter().AsTask().IsCompleted.ShouldBeTrue();
        return [LeaveAsync, HoldTwiceAsync];

        Task LeaveAsync()
        {
            exit();
            return Task.CompletedTask;
        }

        async Task HoldTwiceAsync()
        {
            hold();
            await drain();
            release();
            await enter();
            hold();
            Task drained = drain();
            Interleavings.Point();
            drained.IsCompleted.ShouldBeFalse("the drain ended while a request was in flight");
            exit();
            await drained;
            release();
        }
    }

    /// <summary>A gate with a known race. After its decrement, <see cref="Exit"/> completes whichever drain it finds.</summary>
    private sealed class FormerGate
    {
        private const long HeldBit = 1L << 40;
        private TaskCompletionSource drained = new();
        private TaskCompletionSource opened = new();
        private long word;

        public async ValueTask EnterAsync()
        {
            while ((Interlocked.Increment(ref word) & HeldBit) != 0)
            {
                Exit();
                await Volatile.Read(ref opened).Task;
            }
        }

        public void Exit()
        {
            if (Interlocked.Decrement(ref word) == HeldBit)
            {
                Volatile.Read(ref drained).TrySetResult();
            }
        }

        public void Hold()
        {
            opened = new(TaskCreationOptions.RunContinuationsAsynchronously);
            drained = new(TaskCreationOptions.RunContinuationsAsynchronously);
            Interlocked.Or(ref word, HeldBit);
        }

        public Task DrainAsync()
        {
            if (Volatile.Read(ref word) == HeldBit)
            {
                drained.TrySetResult();
            }

            return drained.Task;
        }

        public void Release()
        {
            Interlocked.And(ref word, ~HeldBit);
            opened.TrySetResult();
        }
    }
}
