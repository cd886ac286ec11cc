using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;

namespace Colo.Operator.Snapshots;

/// <summary>In-memory state of one volume's snapshots between reconciles. It is safe to lose. Not thread-safe.</summary>
internal sealed class SnapshotSession
{
    private Dictionary<string, NewestVersion<ReplicatedVolumeSnapshot>> versions = [];

    /// <summary>The informer's objects, or the results of later writes.</summary>
    public IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> Snapshots => [.. versions.Values.Select(version => version.Value)];

    /// <summary>The number of reconciles in a row in which a call to an agent has failed.</summary>
    public int Failures { get; set; }

    /// <summary>Monotonic time.</summary>
    public long ReconciledAt { get; set; }

    /// <summary>The messages about the volume that were sent as Events and still apply.</summary>
    public IReadOnlyList<string> Reported { get; set; } = [];

    public void Begin(IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> informed)
    {
        versions = informed.ToDictionary(one => one.Uid, one => versions.GetValueOrDefault(one.Uid) ?? new(), StringComparer.Ordinal);
        foreach (Resource<ReplicatedVolumeSnapshot> snapshot in informed)
        {
            versions[snapshot.Uid].Begin(snapshot);
        }
    }

    public void Wrote(Resource<ReplicatedVolumeSnapshot>? latest)
    {
        if (latest is not null)
        {
            versions.GetValueOrDefault(latest.Uid)?.Wrote(latest);
        }
    }
}
