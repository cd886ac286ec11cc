using Colo.Stacked.Cluster;

namespace Colo.Stacked.Runs;

internal enum Copy
{
    None,
    Primary,
    Secondary,
}

/// <summary>The API connections that the dying node serves.</summary>
internal enum Served
{
    None,

    /// <summary>Those of the leading operator.</summary>
    Leaders,
    All,
}

/// <summary>The roles of the node that dies.</summary>
internal sealed record PauseCase(string Name, string Description, Copy Copy, Served Connections)
{
    /// <summary>The case with another timing is the last, because changing it restarts etcd.</summary>
    public static IReadOnlyList<PauseCase> All { get; } =
    [
        new("0", "the primary", Copy.Primary, Served.None),
        new("0f", "the primary, with a timeout of 500 ms", Copy.Primary, Served.None) { HeartbeatTimeout = "500ms" },
        new("0s", "the secondary, with a timeout of 500 ms", Copy.Secondary, Served.None) { HeartbeatTimeout = "500ms" },
        new("1", "also the leading operator's API connections", Copy.Primary, Served.Leaders),
        new("1p", "as 1, behind a TCP proxy that stays alive", Copy.Primary, Served.Leaders) { HasProxy = true },
        new("2", "the primary, both leaders and all API connections", Copy.Primary, Served.All) { HasLeaders = true },
        new("2p", "as 2, behind a TCP proxy that stays alive", Copy.Primary, Served.All) { HasLeaders = true, HasProxy = true },
        new("3", "as 2, but the secondary", Copy.Secondary, Served.All) { HasLeaders = true },
        new("4", "as 2, but no copy", Copy.None, Served.All) { HasLeaders = true },
        new("5", "as 2, with the etcd timing of k3s", Copy.Primary, Served.All) { HasLeaders = true, Timing = EtcdTiming.K3s },
    ];

    /// <summary>The node runs the leading operator and etcd's leader.</summary>
    public bool HasLeaders { get; init; }

    public string HeartbeatTimeout { get; init; } = Volume.DefaultTimeout;

    public bool HasProxy { get; init; }

    public EtcdTiming Timing { get; init; } = EtcdTiming.Default;
}
