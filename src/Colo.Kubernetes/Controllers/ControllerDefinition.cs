namespace Colo.Kubernetes;

/// <summary>Adds keys to a controller's queue until it is cancelled. If it fails or returns earlier, the host runs it again.</summary>
public delegate Task KeySource(WorkQueue queue, CancellationToken token);

/// <summary>The parts of one controller, for a <see cref="ControllerHost"/>.</summary>
/// <param name="Name">The label of its metrics.</param>
public sealed record ControllerDefinition(string Name, IReconciler Reconciler)
{
    private static readonly ObjectKey FixedKey = new("", "all");

    /// <summary>For a queue that others fill too, and that its creator disposes.</summary>
    public ControllerDefinition(WorkQueue queue, IReconciler reconciler)
        : this(queue.Name, reconciler) => Queue = queue;

    public int Workers { get; init; } = 4;

    public IReadOnlyList<KeySource> Watches { get; init; } = [];

    /// <summary>The first reconcile waits for it. The watches do not.</summary>
    public Task Synced { get; init; } = Task.CompletedTask;

    /// <summary>The backoff of the queue that the host creates. A given queue has its own.</summary>
    public WorkQueueOptions Retries { get; init; } = new();

    /// <summary>A stopping host runs until this controller has finished the objects that it has begun.</summary>
    public bool FinishesOnStop { get; init; }

    internal WorkQueue? Queue { get; }

    /// <summary>A controller with one fixed key, for work that compares objects. Each pass returns the delay until the next.</summary>
    public static ControllerDefinition OfPasses(string name, IReconciler pass, TimeSpan longestRetryDelay, params KeySource[] watches) =>
        new(name, pass)
        {
            Workers = 1,
            Watches = [KeySources.Once(FixedKey), .. watches],
            Retries = new() { MaxDelay = longestRetryDelay },
        };
}

/// <summary>A feature with controllers.</summary>
public interface IControllerSource
{
    IEnumerable<ControllerDefinition> DefineControllers();
}
