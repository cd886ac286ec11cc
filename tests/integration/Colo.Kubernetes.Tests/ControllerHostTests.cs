using System.Collections.Concurrent;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Kubernetes.Tests;

public sealed class ControllerHostTests : IAsyncDisposable
{
    private static readonly ObjectKey A = new("ns", "a"), B = new("ns", "b");
    private static readonly TimeSpan ReconcileTimeout = new ControllerOptions { Name = "" }.ReconcileTimeout;

    private readonly FakeTimeProvider time = new();
    private readonly CancellationTokenSource end = new();
    private readonly ConcurrentQueue<ObjectKey> calls = new();
    private readonly TaskCompletionSource release = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public async ValueTask DisposeAsync()
    {
        release.TrySetResult();
        await end.CancelAsync();
        end.Dispose();
    }

    [Fact]
    public async Task A_controller_that_waits_for_its_caches_delays_no_other()
    {
        _ = RunAsync(Define("waiting", A) with { Synced = release.Task }, Define("ready", B));
        await CalledAsync(B);
        calls.ShouldBe([B]);
        release.SetResult();
        await CalledAsync(A);
    }

    [Theory, InlineData(true), InlineData(false)]
    public async Task A_watch_that_fails_or_ends_is_restarted_after_a_backoff(bool throws)
    {
        ConcurrentQueue<long> starts = new();
        KeySource watch = (queue, token) =>
        {
            starts.Enqueue(time.GetTimestamp());
            return starts.Count > 1 ? Adding(A)(queue, token) : throws ? throw new InvalidOperationException("a bug") : Task.CompletedTask;
        };
        Task running = RunAsync(Define("restarted") with { Watches = [watch] });
        await Eventually.TrueAsync(() => !starts.IsEmpty, "the watch starts");
        await AdvanceUntilAsync(TimeSpan.FromSeconds(1), () => calls.Contains(A), "the restarted watch queues its key");
        starts.Last().ShouldBeGreaterThan(starts.First());
        running.IsCompleted.ShouldBeFalse();
    }

    [Fact]
    public async Task A_closed_gate_holds_reconciles_but_neither_stops_watches_nor_uses_up_the_timeout()
    {
        TaskCompletionSource asked = new(TaskCreationOptions.RunContinuationsAsynchronously);
        TaskCompletionSource<bool> isCancelled = new(TaskCreationOptions.RunContinuationsAsynchronously);
        ControllerHost host = new(
            token =>
            {
                asked.TrySetResult();
                return release.Task.WaitAsync(token);
            },
            time,
            NullLogger.Instance);
        ControllerDefinition gated =
            Define("gated", [A], (_, token) => Task.FromResult(isCancelled.TrySetResult(token.IsCancellationRequested)));
        _ = host.RunAsync([gated], CancellationToken.None, end.Token);
        await asked.Task.WaitAsync(Tool.DefaultTimeout);
        time.Advance(2 * ReconcileTimeout);
        calls.ShouldBeEmpty();
        release.SetResult();
        (await isCancelled.Task.WaitAsync(Tool.DefaultTimeout)).ShouldBeFalse();
    }

    [Theory, InlineData(true), InlineData(false)]
    public async Task A_reconcile_that_ignores_its_cancellation_keeps_its_key_but_not_its_worker(bool blocksThread)
    {
        using WorkQueue queue = new("deaf", new(), time);
        Reconciler deaf = new(calls, (key, _) =>
        {
            if (key == A && blocksThread)
            {
                release.Task.Wait(CancellationToken.None);
            }

            return key == A ? release.Task : Task.CompletedTask;
        });
        _ = RunAsync(new ControllerDefinition(queue, deaf) { Workers = 1 });
        queue.Add(A);
        await CalledAsync(A);
        queue.Add(A);
        queue.Add(B);
        await AdvanceUntilAsync(ReconcileTimeout, () => calls.Contains(B), "the only worker takes the next key");
        calls.ShouldBe([A, B]);
        release.SetResult();
        await Eventually.TrueAsync(() => calls.Count == 3, "the key is reconciled again after the former reconcile has ended");
    }

    [Fact]
    public async Task A_stopped_host_ends_although_a_reconcile_of_another_controller_hangs()
    {
        using CancellationTokenSource stop = new();
        Task running = NewHost().RunAsync(
            [Define("main", B) with { FinishesOnStop = true }, Define("minor", [A], (_, _) => release.Task)], stop.Token, end.Token);
        await CalledAsync(A);
        await stop.CancelAsync();
        await AdvanceUntilAsync(TimeSpan.FromSeconds(1), () => running.IsCompleted, "the host ends");
        await running;
    }

    [Fact]
    public async Task A_lack_of_memory_in_one_reconcile_ends_the_host()
    {
        // No array can be that long, so nothing is allocated.
        Task running = RunAsync(Define("greedy", [A], (_, _) => Task.FromResult(new byte[int.MaxValue])), Define("other"));
        await Should.ThrowAsync<OutOfMemoryException>(running.WaitAsync(Tool.DefaultTimeout));
    }

    [Fact]
    public async Task A_timer_does_not_shorten_the_backoff_of_a_failed_key()
    {
        using WorkQueue queue = new("timed", new() { BaseDelay = TimeSpan.FromMinutes(1) }, time);
        queue.AddRateLimited(A);
        _ = KeySources.Every(TimeSpan.FromSeconds(1), time, () => [A, B])(queue, end.Token);
        (await queue.GetAsync(end.Token), queue.Depth).ShouldBe((B, 0));
    }

    [Fact]
    public async Task A_pass_continues_after_a_failure_and_then_throws_the_one_that_may_be_a_bug()
    {
        PassFailures failures = new(CancellationToken.None);
        await failures.TryAsync(() => throw new ApiException(ApiErrorKind.Conflict, "first"));
        await failures.TryAsync(() => throw new KeyNotFoundException());
        await failures.TryAsync(() => throw new ApiException(ApiErrorKind.Conflict, "last"));
        Should.Throw<KeyNotFoundException>(failures.ThrowIfAny);
    }

    private static KeySource Adding(params ObjectKey[] keys) => (queue, token) =>
    {
        Array.ForEach(keys, queue.Add);
        return Task.Delay(Timeout.Infinite, token);
    };

    private ControllerDefinition Define(string name, params ObjectKey[] keys) => Define(name, keys, (_, _) => Task.CompletedTask);

    private ControllerDefinition Define(string name, ObjectKey[] keys, Func<ObjectKey, CancellationToken, Task> reconcile) =>
        new(name, new Reconciler(calls, reconcile)) { Watches = [Adding(keys)] };

    private ControllerHost NewHost() => new(_ => Task.CompletedTask, time, NullLogger.Instance);

    private Task RunAsync(params ControllerDefinition[] controllers) => NewHost().RunAsync(controllers, CancellationToken.None, end.Token);

    private Task CalledAsync(ObjectKey key) => Eventually.TrueAsync(() => calls.Contains(key), $"{key} is reconciled");

    private Task AdvanceUntilAsync(TimeSpan step, Func<bool> condition, string what) => Eventually.TrueAsync(
        () =>
        {
            time.Advance(step);
            return condition();
        },
        what);

    private sealed class Reconciler(ConcurrentQueue<ObjectKey> calls, Func<ObjectKey, CancellationToken, Task> reconcile) : IReconciler
    {
        public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
        {
            calls.Enqueue(key);
            await reconcile(key, token);
            return ReconcileResult.Done;
        }
    }
}
