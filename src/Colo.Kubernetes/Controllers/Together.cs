namespace Colo.Kubernetes;

public static class Together
{
    public static async Task RunAsync(CancellationToken token, params IEnumerable<Func<CancellationToken, Task>> loops)
    {
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(token);
        Task[] running = [.. loops.Select(loop => loop(end.Token))];
        try
        {
            await await Task.WhenAny(running);
        }
        finally
        {
            await end.CancelAsync();
            await Task.WhenAll(running).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }
}
