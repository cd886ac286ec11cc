namespace Colo.Kubernetes;

public static class KeySources
{
    /// <summary>Runs the informer, and queues each object whose change matters.</summary>
    public static KeySource Changes<T>(Informer<T> informer, Func<ResourceChange<T>, bool>? matters = null) => async (queue, token) =>
    {
        informer.Changed += OnChange;
        using Subscription subscription = new(() => informer.Changed -= OnChange);
        await informer.RunAsync(token);

        void OnChange(ResourceChange<T> change)
        {
            if (matters?.Invoke(change) != false)
            {
                queue.Add(change.Key);
            }
        }
    };

    /// <summary>Queues the keys at once, and then after each interval. A key whose reconcile has failed keeps its backoff.</summary>
    public static KeySource Every(TimeSpan interval, TimeProvider time, Func<IEnumerable<ObjectKey>> keys) => async (queue, token) =>
    {
        using PeriodicTimer timer = new(interval, time);
        do
        {
            queue.AddAll(keys().Distinct().Where(key => queue.Failures(key) == 0));
        }
        while (await timer.WaitForNextTickAsync(token));
    };

    /// <summary>Runs a watch that only fills caches, or that knows its queues.</summary>
    public static KeySource Running(Func<CancellationToken, Task> watch) => (_, token) => watch(token);

    internal static KeySource Once(ObjectKey key) => (queue, token) =>
    {
        queue.Add(key);
        return Task.Delay(Timeout.Infinite, token);
    };
}
