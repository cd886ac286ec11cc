using System.Collections.Concurrent;
using Colo.Kubernetes;
using k8s;
using k8s.Models;

namespace Colo.Operator.LostNodes;

/// <summary>Watches the Leases of the kubelets. Only changes count. Their times are never compared with the local clock.</summary>
internal sealed class KubeletLeases
{
    private const string Namespace = "kube-node-lease";

    private readonly ConcurrentDictionary<string, (KubeletHeartbeat Heartbeat, long At)> latest = new(StringComparer.Ordinal);
    private readonly Informer<V1Lease> informer;
    private readonly ResourceClient<V1Lease> client;
    private readonly TimeProvider time;

    public KubeletLeases(IKubernetes api, TimeProvider time, ILogger<KubeletLeases> log)
    {
        this.time = time;
        client = new(api, ResourceTypes.Leases, time);
        informer = new(api, ResourceTypes.Leases, new InformerOptions { Namespace = Namespace, IsTrusted = true }, time, log);
        informer.Changed += OnLease;
    }

    public Task RunAsync(CancellationToken token) => informer.RunAsync(token);

    public KubeletHeartbeat? Of(string node) =>
        latest.TryGetValue(node, out (KubeletHeartbeat Heartbeat, long At) last)
            ? last.Heartbeat with { SilentFor = time.GetElapsedTime(last.At) }
            : null;

    /// <summary>Reads the Lease from the API server, because a broken watch looks like a silent kubelet.</summary>
    public async Task<bool> IsUnchangedAsync(string node, KubeletHeartbeat seen, CancellationToken token) =>
        (await client.FindAsync(new(Namespace, node), token))?.ResourceVersion == seen.Version;

    private void OnLease(ResourceChange<V1Lease> change)
    {
        if (change.New is not { Value.Spec.LeaseDurationSeconds: > 0 and var seconds } lease)
        {
            latest.TryRemove(change.Key.Name, out _);
        }
        else if (change.Old?.ResourceVersion != lease.ResourceVersion)
        {
            latest[change.Key.Name] = (
                new(lease.ResourceVersion, TimeSpan.FromSeconds(seconds), TimeSpan.Zero, WasRenewed: change.Old is not null),
                time.GetTimestamp());
        }
    }
}
