using System.Collections.Concurrent;
using Colo.Agent.Cluster;
using Colo.Agent.Listeners;
using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// The open primaries of this node. The agent of a new volume reads its source as the export "copy/SOURCE/NODE/COPY". Both volumes
/// are given as NAMESPACE/NAME/UID. The new volume's record must name that node as primary, and that source.
/// </summary>
public sealed class FillablePrimaries(RecordStores records, PeerNames peers, TimeProvider time)
{
    private const string Prefix = "copy";

    /// <summary>Limits the load that a compromised agent can put on the API server through this one.</summary>
    private static readonly TimeSpan PauseAfterRefusal = TimeSpan.FromMilliseconds(100);

    private readonly ConcurrentDictionary<string, FillablePrimary> primaries = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<string, SemaphoreSlim> turns = new(StringComparer.Ordinal);

    internal static string ExportNameOf(VolumeId source, string node, ReplicaSpec copy) =>
        $"{Prefix}/{source}/{node}/{copy.Namespace}/{copy.Name}/{copy.Uid}";

    internal FillablePrimary Add(ServedPrimary served, ConsumerGate gate, string directory)
    {
        FillablePrimary primary = new(served, gate, directory, Remove);
        gate.Used = primary.EndCopies;
        if (!served.AwaitsFill())
        {
            primary.DeleteDownloads();
        }

        return primaries[served.Spec.Uid] = primary;
    }

    internal FillablePrimary? Find(string uid) => primaries.GetValueOrDefault(uid);

    internal INbdExportProvider Beside(INbdExportProvider others) => new PrefixedExports(FindExport, others);

    private void Remove(FillablePrimary primary) => primaries.TryRemove(KeyValuePair.Create(primary.Served.Spec.Uid, primary));

    private ValueTask<NbdExportAnswer>? FindExport(string name, NbdPeer peer, CancellationToken token) =>
        name.Split('/') is [Prefix, var fromSpace, var fromName, var fromUid, { Length: > 0 } node, var space, var volume, var uid]
        && VolumeRules.IsName(space) && VolumeRules.IsName(volume) && VolumeRules.IsName(uid)
            ? FindAsync(new(fromSpace, fromName, fromUid), node, new(space, volume, uid), peer, token)
            : null;

    private async ValueTask<NbdExportAnswer> FindAsync(VolumeId named, string node, VolumeId wanting, NbdPeer peer, CancellationToken token)
    {
        if (peers.RefusalOfAgent(peer, node) is { } refusal)
        {
            return NbdExportAnswer.RefusedByPolicy(refusal);
        }

        SemaphoreSlim turn = turns.GetOrAdd(peers.NamesNode(peer) ? node : "", _ => new(1));
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(turn, token);
        try
        {
            FillablePrimary source = Find(named.Uid) ?? throw new IOException("its primary does not serve it now");
            ReplicaSpec spec = source.Served.Spec;
            if (named.IsForeign(spec.Namespace, spec.Name))
            {
                throw new IOException("another volume has its UID");
            }

            VolumeRecord? copy =
                await records.Of(spec with { Namespace = wanting.Namespace, Name = wanting.Name, Uid = wanting.Uid }).ReadAsync(token);
            return copy is { Fill: { State: FillState.Pending } fill } && copy.Primary == node && fill.SourceUid == named.Uid
                ? NbdExportAnswer.Serve(await source.ExportUnchangedAsync(token))
                : throw new IOException($"no volume on {node} is being filled from it");
        }
        catch (Exception e) when (e is IOException or InvalidDataException)
        {
            await Task.Delay(PauseAfterRefusal, time, token);
            return NbdExportAnswer.RefusedByPolicy(e.Message);
        }
    }
}
