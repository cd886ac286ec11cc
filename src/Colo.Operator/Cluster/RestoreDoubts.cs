using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Operator.Cluster;

/// <summary>
/// Finds the copies that may be newer than a restored record. An agent reports a restore of etcd in its Lease. A volume is then in doubt
/// until its copies in sync have confirmed the record, and the Leases of its nodes list it meanwhile.
/// </summary>
/// <remarks>
/// An agent may lie. So no report of a restore brings back the doubt about a record that this process has seen confirmed, unless it has
/// also seen a newer one.
/// </remarks>
public sealed class RestoreDoubts(Informer<V1Lease> leases, AgentWatcher agents)
{
    public const string Annotation = "colo.dev/unconfirmed-volumes";

    /// <summary>The value with which an agent reports a restore.</summary>
    public const string All = "*";

    private readonly ConcurrentDictionary<string, (long Term, long Revision)> confirmed = new(StringComparer.Ordinal);

    public IReadOnlyList<Resource<V1Lease>> Leases => leases.List();

    /// <summary>True until the operator has listed the volumes that are in doubt.</summary>
    public bool IsRestoreReported => Leases.Any(lease => lease.Metadata.Annotation(Annotation) == All);

    /// <inheritdoc cref="VolumeContext.UnconfirmedNodes"/>
    /// <remarks>Only a copy in sync is promoted, and only a primary ends that state. So other records need no confirmation.</remarks>
    public string[] UnconfirmedNodesOf(ReplicatedVolume volume)
    {
        if (VolumeRecordObject.FromCache(volume.DataUid, volume.Status) is not { } record)
        {
            return [];
        }

        // A confirmation moves on to each later record, in any state. So it does not cover a return to an earlier one.
        bool wasConfirmed = confirmed.TryGetValue(record.Uid, out (long Term, long Revision) last)
            && last.Term <= record.Term && last.Revision <= record.Revision;
        bool isInSync = record.SecondaryState == SecondaryState.InSync;
        string[] nodes = isInSync ? [.. record.Candidates.Prepend(record.Primary).Where(n => !(Confirms(n, record) ?? wasConfirmed))] : [];
        if (wasConfirmed || (isInSync && nodes.Length == 0))
        {
            confirmed[record.Uid] = (record.Term, record.Revision);
        }

        if (nodes.Length == 0)
        {
            return [];
        }

        return Leases.Any(lease => Doubts(lease, record)) ? nodes : [];
    }

    public void Forget(string uid) => confirmed.TryRemove(uid, out _);

    private static bool Doubts(Resource<V1Lease> lease, VolumeRecord record) =>
        lease.Metadata.Annotation(Annotation) is { } listed && (listed == All || listed.Contains(record.Uid, StringComparison.Ordinal));

    /// <summary>It counts even if the node is silent now. A later change of the record would have reached this process.</summary>
    /// <returns>Null if the node has reported no copy.</returns>
    private bool? Confirms(string node, VolumeRecord record) => agents.LastReport(node, record.Uid) is { Term: > 0 } copy
        ? copy.Term <= record.Term && copy.RecordRevision <= record.Revision
        : null;
}
