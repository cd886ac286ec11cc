using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Replication;

namespace Colo.Agent.Cluster;

public sealed class RecordStores(ClusterAccess cluster, NodeLease lease, TimeProvider time)
{
    private readonly FrontReads frontReads = new(time);

    /// <summary>Without a Kubernetes client, the store of an object always fails. Guest I/O is then held, not lost.</summary>
    public IVolumeRecordStore Of(ReplicaSpec spec) =>
        !spec.ArbiterKubernetes ? new VolumeRecordFile(spec.ArbiterDirectory, spec.Uid)
        : cluster.IsEnabled
            ? new LeasedStore(
                new VolumeRecordObject(cluster.Client, spec.Namespace, spec.Name, spec.Uid) { RequestTimeout = cluster.RequestTimeout },
                lease)
        : new UnavailableStore(spec);

    internal FrontRecord OfGuests(ReplicaSpec spec) => spec.ArbiterKubernetes && cluster.IsEnabled
        ? Of(new VolumeId(spec.Namespace, spec.Name, spec.Uid), spec.ArbiterDirectory)
        : new(Of(spec), _ => Task.FromResult(false));

    internal FrontRecord Of(FrontSpec spec, string arbiterDirectory) =>
        Of(new VolumeId(spec.Namespace, spec.Name, spec.Uid), arbiterDirectory);

    /// <summary>Without Kubernetes, a deleted volume looks like one whose record is lost. Its front then waits.</summary>
    internal FrontRecord Of(VolumeId named, string arbiterDirectory)
    {
        if (!cluster.IsEnabled)
        {
            return new(new VolumeRecordFile(arbiterDirectory, named.Uid), _ => Task.FromResult(false));
        }

        VolumeRecordObject volume = new(cluster.Client, named.Namespace, named.Name, named.Uid) { RequestTimeout = cluster.RequestTimeout };
        return new(new LeasedStore(volume, lease, frontReads.NewReader()), volume.IsDeletedAsync);
    }

    /// <summary>The record names a node, not a process. Without the Lease, a clone of the node would serve as a second primary.</summary>
    private sealed class LeasedStore(IVolumeRecordStore store, NodeLease lease, Func<CancellationToken, Task>? beforeRead = null)
        : IVolumeRecordStore
    {
        public string Location => store.Location;

        public async Task<VolumeRecord?> ReadAsync(CancellationToken token)
        {
            await lease.RequireOwnNameAsync(token);
            await (beforeRead?.Invoke(token) ?? Task.CompletedTask);
            return await store.ReadAsync(token);
        }

        public async Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token)
        {
            await lease.RequireOwnNameAsync(token);
            if (expected.SecondaryState == SecondaryState.InSync && next.SecondaryState is SecondaryState.Stale or SecondaryState.None)
            {
                // From then on this primary serves alone, although the other copy may have taken over in a lost record.
                await lease.RequireConfirmedRecordAsync(expected.Uid, token);
            }

            return await store.TryReplaceAsync(expected, next, token);
        }

        public Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token) => store.TryCreateAsync(first, token);

        public Task DeleteAsync(CancellationToken token) => store.DeleteAsync(token);

        public Task<bool> IsVolumeWantedAsync(CancellationToken token) => store.IsVolumeWantedAsync(token);
    }

    private sealed class UnavailableStore(ReplicaSpec spec) : IVolumeRecordStore
    {
        public string Location => $"{spec.Namespace}/{spec.Name} in Kubernetes";

        public Task<VolumeRecord?> ReadAsync(CancellationToken token) => Task.FromException<VolumeRecord?>(NoApi());

        public Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token) => Task.FromException<RecordChange>(NoApi());

        public Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token) =>
            Task.FromException<RecordChange>(NoApi());

        public Task DeleteAsync(CancellationToken token) => Task.FromException(NoApi());

        private IOException NoApi() => new($"{Location}: this agent was started without Kubernetes (--kubernetes)");
    }
}
