using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Checks that a connecting agent belongs to the primary's node. A certificate that names no node always passes. The primary never changes
/// within a term, so the record is read once.
/// </summary>
internal sealed class PrimaryCheck(IReplicaEnvironment environment, ReplicaMetadata metadata)
{
    /// <summary>A primary waits in its handshake for this answer, up to three times.</summary>
    private static readonly TimeSpan ReadTimeout = TimeSpan.FromSeconds(1);

    private readonly long term = metadata.Current.Spec.Term;
    private volatile string? primary;

    /// <summary>
    /// Returns why the peer is rejected, or null. Rejects it while the record cannot be read. That costs nothing, because the primary needs
    /// the same record to continue without its secondary.
    /// </summary>
    public async ValueTask<string?> RefusalAsync(IPeerAgent peer, CancellationToken token)
    {
        if (!peer.NamesNode)
        {
            return null;
        }

        if (primary is null)
        {
            ReplicaSpec spec = metadata.Current.Spec;
            VolumeRecord? record;
            using CancellationTokenSource timeout = new(ReadTimeout, environment.Time);
            using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token, timeout.Token);
            try
            {
                record = await new GuardedRecordStore(environment.RecordsOf(spec), metadata, environment.NodeName)
                    .ReadAsync(limit.Token);
            }
            catch (Exception e) when (e is IOException or InvalidDataException
                || (e is OperationCanceledException && !token.IsCancellationRequested))
            {
                return $"the record that names the primary cannot be read now. Try again ({e.Message})";
            }

            if (record is null && spec.PlainExportName.Length > 0)
            {
                return null; // A QEMU primary has no record and no node.
            }

            if (record?.Term != term)
            {
                return $"the primary of term {term} is unknown: the record has term {record?.Term ?? 0}";
            }

            primary = record.Primary;
        }

        return peer.RefusalFor(primary);
    }
}
