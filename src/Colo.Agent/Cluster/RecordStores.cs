using Colo.Contracts;
using Colo.Replication;

namespace Colo.Agent.Cluster;

public sealed class RecordStores(ClusterAccess cluster)
{
    /// <summary>Without a Kubernetes client, the store of an object always fails. Guest I/O is then held, not lost.</summary>
    public IVolumeRecordStore Of(ReplicaSpec spec) =>
        !spec.ArbiterKubernetes ? new VolumeRecordFile(spec.ArbiterDirectory, spec.Uid)
        : cluster.IsEnabled
            ? new VolumeRecordObject(cluster.Client, spec.Namespace, spec.Name, spec.Uid) { RequestTimeout = cluster.RequestTimeout }
        : new UnavailableStore(spec);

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
