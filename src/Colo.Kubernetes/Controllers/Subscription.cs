namespace Colo.Kubernetes;

/// <summary>Removes an event handler when its watch ends, because the host may run the watch again.</summary>
public sealed class Subscription(Action unsubscribe) : IDisposable
{
    public void Dispose() => unsubscribe();
}
