using System.Diagnostics;
using Colo.Contracts;
using Colo.Testing.Kube;
using k8s;

namespace Colo.Scale.Idle;

/// <summary>Times only the two writes that each failover needs: the new term, then Stale. No operator or agent may be running.</summary>
internal static class RecordFloor
{
    /// <summary>Enough to keep the API server busy.</summary>
    private const int Writers = 8;

    public static async Task<TimeSpan> MeasureAsync(ColoCluster cluster, IEnumerable<WatchedVolume> volumes, CancellationToken token)
    {
        using k8s.Kubernetes client = Connect(cluster.Server);
        List<(VolumeRecordObject Store, VolumeRecord Record)> records = [];
        foreach (WatchedVolume volume in volumes)
        {
            VolumeRecordObject store = new(client, cluster.Namespace, volume.Name, volume.Uid) { RequestTimeout = TimeSpan.FromMinutes(1) };
            VolumeRecord record = await store.ReadAsync(token) ?? throw new InvalidOperationException($"{store.Location} has no record");
            records.Add((store, record));
        }

        ParallelOptions parallel = new() { MaxDegreeOfParallelism = Writers, CancellationToken = token };
        long start = Stopwatch.GetTimestamp();
        await Parallel.ForEachAsync(records, parallel, (one, cancel) => FailOverAsync(one.Store, one.Record, cancel));
        return Stopwatch.GetElapsedTime(start);
    }

    private static k8s.Kubernetes Connect(KubeApiServer api) =>
        new(KubernetesClientConfiguration.BuildConfigFromConfigFile(api.AdminKubeconfig));

    private static async ValueTask FailOverAsync(VolumeRecordObject store, VolumeRecord record, CancellationToken token)
    {
        VolumeRecord next = record.TakenOver(record.Secondary, SecondaryState.InSync);
        if (await store.TryReplaceAsync(record, next, token) is not { Done: true, Current: { } promoted }
            || !(await store.TryReplaceAsync(promoted, promoted with { SecondaryState = SecondaryState.Stale }, token)).Done)
        {
            throw new InvalidOperationException($"another process has changed {store.Location}");
        }
    }
}
