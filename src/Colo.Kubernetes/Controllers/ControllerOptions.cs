namespace Colo.Kubernetes;

public sealed record ControllerOptions
{
    public required string Name { get; init; }

    public int Workers { get; init; } = 4;

    /// <summary>A longer reconcile is cancelled and counts as failed. Otherwise it could block its object forever.</summary>
    public TimeSpan ReconcileTimeout { get; init; } = TimeSpan.FromMinutes(5);

    /// <summary>Awaited before each reconcile, outside its timeout.</summary>
    public Func<CancellationToken, Task> Gate { get; init; } = _ => Task.CompletedTask;
}
