using Microsoft.Extensions.Logging;

namespace Colo.Kubernetes;

public sealed class Controller(WorkQueue queue, IReconciler reconciler, ControllerOptions options, TimeProvider time, ILogger log)
{
    /// <summary>A cancelled reconcile that has not ended by then is left behind. Its token already fails each of its requests.</summary>
    private static readonly TimeSpan CancellationGrace = TimeSpan.FromSeconds(1);

    private readonly Lock gate = new();

    /// <summary>Objects that a worker reconciles now, or whose last result was <see cref="ReconcileResult.IsUnfinished"/>.</summary>
    private readonly HashSet<ObjectKey> inProgress = [];

    private readonly TaskCompletionSource finished = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Counts a failure that its controller has handled, so that the alert on reconcile errors sees it.</summary>
    public static void CountError(string controller) => KubernetesMetrics.ReconcileErrors.WithLabels(controller).Inc();

    /// <summary>Reconciles objects until it is stopped or cancelled. Call it only once.</summary>
    /// <param name="stop">Starts no new work, and returns when the work in progress has finished.</param>
    /// <param name="token">Cancels the running reconciles, and returns when they have ended or were left behind.</param>
    /// <exception cref="OutOfMemoryException">A reconcile threw it. The other workers have ended.</exception>
    public async Task RunAsync(CancellationToken stop, CancellationToken token)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(options.Workers, 1);
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(token);
        await using CancellationTokenRegistration stopping = stop.Register(() => CheckFinished(stop));
        Task[] workers =
            [.. Enumerable.Range(0, options.Workers).Select(_ => Task.Run(() => WorkAsync(stop, end.Token), CancellationToken.None))];
        Task first = await Task.WhenAny([.. workers, finished.Task]);
        await end.CancelAsync();
        await Task.WhenAll([first, .. workers]);
    }

    private async Task WorkAsync(CancellationToken stop, CancellationToken token)
    {
        try
        {
            while (!token.IsCancellationRequested)
            {
                await WorkOnNextAsync(stop, token);
            }
        }
        catch (OperationCanceledException) when (token.IsCancellationRequested)
        {
            // The process is stopping. The next leader starts from the current state.
        }
    }

    private async Task WorkOnNextAsync(CancellationToken stop, CancellationToken token)
    {
        ObjectKey key = await queue.GetAsync(token);
        try
        {
            await options.Gate(token);
        }
        catch
        {
            // The controller may be started again with this queue.
            queue.Add(key);
            queue.Done(key);
            throw;
        }

        if (!TryBegin(key, out bool wasUnfinished, stop))
        {
            queue.Done(key);
            return;
        }

        using CancellationTokenSource limit = new(options.ReconcileTimeout, time);
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(limit.Token, token);
        CancellationToken cancelled = either.Token;

        // Another thread runs it, so that the worker also gets past a reconcile that blocks.
        Task work = Task.Run(() => WorkOnAsync(key, wasUnfinished, stop, cancelled, token), CancellationToken.None);
        await work.WaitAsync(cancelled).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await work.WaitAsync(CancellationGrace, time, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (work.IsCompleted)
        {
            await work;
        }
        else
        {
            _ = ReportWhileItHangsAsync(key, work, token);
        }
    }

    /// <summary>The key stays taken until the reconcile ends, because two reconciles of one object must never overlap.</summary>
    private async Task ReportWhileItHangsAsync(ObjectKey key, Task work, CancellationToken token)
    {
        do
        {
            CountError(options.Name);
            log.ReconcileHangs(options.Name, key);
            await work.WaitAsync(options.ReconcileTimeout, time, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        while (!work.IsCompleted && !token.IsCancellationRequested);

        if (work.Exception is { } fatal)
        {
            finished.TrySetException(fatal.InnerExceptions);
        }
    }

    /// <returns>False if the controller is stopping and the object has nothing to finish.</returns>
    private bool TryBegin(ObjectKey key, out bool wasUnfinished, CancellationToken stop)
    {
        lock (gate)
        {
            wasUnfinished = inProgress.Contains(key);
            return wasUnfinished || (!stop.IsCancellationRequested && inProgress.Add(key));
        }
    }

    private void End(ObjectKey key, bool isUnfinished, CancellationToken stop)
    {
        if (isUnfinished)
        {
            return;
        }

        lock (gate)
        {
            inProgress.Remove(key);
        }

        CheckFinished(stop);
    }

    private void CheckFinished(CancellationToken stop)
    {
        lock (gate)
        {
            if (stop.IsCancellationRequested && inProgress.Count == 0)
            {
                finished.TrySetResult();
            }
        }
    }

    /// <param name="cancelled">Cancelled by the timeout, or by <paramref name="token"/>.</param>
    private async Task WorkOnAsync(
        ObjectKey key, bool wasUnfinished, CancellationToken stop, CancellationToken cancelled, CancellationToken token)
    {
        long start = time.GetTimestamp();
        bool isUnfinished = wasUnfinished;
        KubernetesMetrics.ActiveWorkers.WithLabels(options.Name).Inc();
        try
        {
            ReconcileResult result = await reconciler.ReconcileAsync(key, cancelled);
            Succeeded(key, result);
            isUnfinished = result.IsUnfinished;
        }
        catch (OperationCanceledException) when (token.IsCancellationRequested)
        {
            // The controller may be started again with this queue.
            queue.Add(key);
        }
        catch (OperationCanceledException e) when (cancelled.IsCancellationRequested)
        {
            Failed(key, new TimeoutException($"not done within {options.ReconcileTimeout}", e));
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            Failed(key, e);
        }
        finally
        {
            KubernetesMetrics.ActiveWorkers.WithLabels(options.Name).Dec();
            KubernetesMetrics.ReconcileTime.WithLabels(options.Name).Observe(time.GetElapsedTime(start).TotalSeconds);
            End(key, isUnfinished, stop);
            queue.Done(key);
        }
    }

    private void Succeeded(ObjectKey key, ReconcileResult result)
    {
        queue.Forget(key);
        if (result.RequeueAfter is { } delay)
        {
            queue.AddAfter(key, delay);
        }

        Count(result.RequeueAfter is null ? "success" : "requeue_after");
    }

    private void Failed(ObjectKey key, Exception e)
    {
        queue.AddRateLimited(key);
        Count("error");
        CountError(options.Name);
        if (e is ApiException { Kind: ApiErrorKind.Conflict } or ApiException { IsTransient: true } or LeadershipLostException)
        {
            log.ReconcileRefused(options.Name, key, queue.Failures(key), e.Message);
        }
        else
        {
            log.ReconcileFailed(e, options.Name, key, queue.Failures(key));
        }
    }

    private void Count(string result) => KubernetesMetrics.Reconciles.WithLabels(options.Name, result).Inc();
}
