namespace Colo.Replication;

internal sealed class OwnedTasks(IReplicationObserver observer)
{
    private readonly CancellationTokenSource closing = new();
    private readonly Lock gate = new();
    private readonly List<Task> tasks = [];

    /// <summary>Cancelled when the replica is disposed.</summary>
    public CancellationToken Closing => closing.Token;

    public void Own(Task task)
    {
        lock (gate)
        {
            tasks.RemoveAll(static ended => ended.IsCompleted);
            tasks.Add(ReportBugAsync(task));
        }
    }

    public Task CancelAsync() => closing.CancelAsync();

    public async Task EndAsync()
    {
        Task[] owned;
        lock (gate)
        {
            owned = [.. tasks];
        }

        await Task.WhenAll(owned).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task ReportBugAsync(Task task)
    {
        await task.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (task.Exception?.InnerException is { } error and not OperationCanceledException && !FaultMapping.IsExpected(error))
        {
            observer.TaskCrashed(error);
        }
    }
}
