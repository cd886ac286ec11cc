namespace Colo.Kubernetes;

/// <summary>
/// Moves one object towards its desired state. It is called after every change, failure and restart, so it must act on the current state
/// and not on what it did before.
/// </summary>
public interface IReconciler
{
    ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token);
}

public readonly record struct ReconcileResult(TimeSpan? RequeueAfter)
{
    public static ReconcileResult Done => default;

    public static ReconcileResult After(TimeSpan delay) => new(delay);
}
