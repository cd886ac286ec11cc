namespace Colo.Kubernetes;

public enum EventType
{
    Normal,
    Warning,
}

public sealed record EventRecorderOptions
{
    /// <summary>source.component and reportingComponent.</summary>
    public required string Component { get; init; }

    /// <summary>source.host and reportingInstance: pod or node.</summary>
    public string Instance { get; init; } = string.Empty;

    public int Burst { get; init; } = 25;

    public TimeSpan RefillInterval { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>Events that wait to be sent. The oldest are dropped.</summary>
    public int QueueLength { get; init; } = 1024;
}
