namespace Colo.Kubernetes;

public sealed record InformerOptions : ListOptions
{
    public int PageSize { get; init; } = DefaultPageSize;

    /// <summary>The server ends a watch after a random time of once to twice this value, which spreads the reconnects.</summary>
    public TimeSpan WatchTimeout { get; init; } = TimeSpan.FromMinutes(5);

    /// <summary>A watch without events for this long is reopened. A healthy one gets a bookmark every minute.</summary>
    public TimeSpan IdleTimeout { get; init; } = TimeSpan.FromSeconds(90);

    public TimeSpan RequestTimeout { get; init; } = TimeSpan.FromSeconds(30);

    public TimeSpan MinBackoff { get; init; } = TimeSpan.FromMilliseconds(200);

    public TimeSpan MaxBackoff { get; init; } = TimeSpan.FromSeconds(30);
}
