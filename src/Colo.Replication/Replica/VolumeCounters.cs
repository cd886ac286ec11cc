using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Metrics that are not in the status. The counts only grow, and restart at zero with a new Source (the open role). Histograms use
/// <see cref="LatencyBuckets"/>. Only a primary has Guest and Forwards.
/// </summary>
public sealed record VolumeCounters(
    object Source,
    IReadOnlyDictionary<string, IReadOnlyList<long>> Guest,
    IReadOnlyDictionary<ReplicationError, long> Errors,
    IReadOnlyList<long> Forwards,
    IReadOnlyList<long> Pauses)
{
    public long VerifyDifferentBytes { get; init; }
}
