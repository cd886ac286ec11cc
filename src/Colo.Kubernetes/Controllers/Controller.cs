using Microsoft.Extensions.Logging;

namespace Colo.Kubernetes;

public sealed class Controller(WorkQueue queue, IReconciler reconciler, ControllerOptions options, TimeProvider time, ILogger log)
{
    private readonly Lock gate = new();

    /// <summary>Objects that a worker reconciles now, or whose last result was <see cref="ReconcileResult.IsUnfinished"/>.</summary>
    private readonly HashSet<ObjectKey> inProgress = [];

    private readonly TaskCompletionSource finished = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Reconciles objects until it is stopped or cancelled. Call it only once.</summary>
    /// <param name="stop">Starts no new work, and returns when the work in progress has finished.</param>
    /// <param name="token">Cancels the running reconciles, and returns when they have ended.</param>
    public async Task RunAsync(CancellationToken stop, CancellationToken token)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(options.Workers, 1);
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(token);
        await using CancellationTokenRegistration stopping = stop.Register(() => CheckFinished(stop));
        Task workers = Task.WhenAll(
            Enumerable.Range(0, options.Workers).Select(_ => Task.Run(() => WorkAsync(stop, end.Token), CancellationToken.None)));
        await Task.WhenAny(workers, finished.Task);
        await end.CancelAsync();
        await workers;
    }

    private async Task WorkAsync(CancellationToken stop, CancellationToken token)
    {
        while (!token.IsCancellationRequested)
        {
            ObjectKey key;
            try
            {
                key = await queue.GetAsync(token);
            }
            catch (OperationCanceledException) when (token.IsCancellationRequested)
            {
                return;
            }

            try
            {
                if (TryBegin(key, out bool wasUnfinished, stop))
                {
                    End(key, isUnfinished: await WorkOnAsync(key, token) ?? wasUnfinished, stop);
                }
            }
            finally
            {
                queue.Done(key);
            }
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

    /// <returns>Whether the object is unfinished. Null if the reconcile failed or was cancelled.</returns>
    private async Task<bool?> WorkOnAsync(ObjectKey key, CancellationToken token)
    {
        long start = time.GetTimestamp();
        KubernetesMetrics.ActiveWorkers.WithLabels(options.Name).Inc();
        try
        {
            ReconcileResult result = await ReconcileAsync(key, token);
            Succeeded(key, result);
            return result.IsUnfinished;
        }
        catch (OperationCanceledException) when (token.IsCancellationRequested)
        {
            // The process is stopping. The next leader starts from the current state.
            return null;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            Failed(key, e);
            return null;
        }
        finally
        {
            KubernetesMetrics.ActiveWorkers.WithLabels(options.Name).Dec();
            KubernetesMetrics.ReconcileTime.WithLabels(options.Name).Observe(time.GetElapsedTime(start).TotalSeconds);
        }
    }

    private async Task<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        using CancellationTokenSource limit = new(options.ReconcileTimeout, time);
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(limit.Token, token);
        try
        {
            return await reconciler.ReconcileAsync(key, either.Token);
        }
        catch (OperationCanceledException e) when (limit.IsCancellationRequested && !token.IsCancellationRequested)
        {
            throw new TimeoutException($"not done within {options.ReconcileTimeout}", e);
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
        KubernetesMetrics.ReconcileErrors.WithLabels(options.Name).Inc();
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
