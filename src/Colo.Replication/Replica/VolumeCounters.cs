using Colo.Blocks;

namespace Colo.Replication;

/// <summary>The metrics of an open replica that are not in its status. Histograms use <see cref="LatencyBuckets"/>.</summary>
/// <param name="Source">The open role. The counts only grow, and restart at zero with a new source.</param>
/// <param name="Guest">Latency of guest requests, by operation. Primary only.</param>
/// <param name="Errors">How often each error has occurred.</param>
/// <param name="Forwards">Latency of forwarded requests. Primary only.</param>
/// <param name="Pauses">How long checkpoints held guest writes.</param>
public sealed record VolumeCounters(
    object Source,
    IReadOnlyDictionary<string, IReadOnlyList<long>> Guest,
    IReadOnlyDictionary<ReplicationError, long> Errors,
    IReadOnlyList<long> Forwards,
    IReadOnlyList<long> Pauses)
{
    /// <summary>Size of the blocks that a verify found different on the secondary's disk. Only a primary counts them.</summary>
    public long VerifyDifferentBytes { get; init; }
}
