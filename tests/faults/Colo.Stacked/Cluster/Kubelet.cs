using Colo.Stacked.Logs;

namespace Colo.Stacked.Cluster;

/// <summary>Emulates what the product needs from a kubelet: the Node, its Lease, and the pods with their liveness probes.</summary>
internal sealed class Kubelet(Node node, RunLog log)
{
    /// <summary>The operator has its own group, so that nftables can distinguish its connections from the agent's.</summary>
    public const int OperatorGroup = 65532;

    private const string Leases = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";

    /// <summary>A kubelet renews its Lease at this interval. It is also the period of the chart's liveness probes.</summary>
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(10);

    public Pod Agent { get; } = new(node, "agent", log);

    public Pod Operator { get; } = new(node, "operator", log);

    public IReadOnlyList<Pod> Pods => [Agent, Operator];

    public string PoolDirectory => $"{Agent.Root}/var/lib/colo/default";

    public async Task RegisterAsync(Chart chart, Credentials credentials)
    {
        await node.Api.CreateAsync("/api/v1/nodes", $$"""
            {"metadata": {"name": "{{node}}", "labels": {"kubernetes.io/hostname": "{{node}}", "kubernetes.io/os": "linux"} },
             "status": {"conditions": [{"type": "Ready", "status": "True"}],
                        "addresses": [{"type": "InternalIP", "address": "{{node.Address}}"}]} }
            """);
        await node.Api.CreateAsync(Leases, $$"""
            {"metadata": {"name": "{{node}}"}, "spec": {"holderIdentity": "{{node}}", "leaseDurationSeconds": 40} }
            """);
        await Agent.CreateAsync(chart.Agent, credentials);
        await Operator.CreateAsync(chart.Operator, credentials, "setpriv", $"--regid={OperatorGroup}", "--clear-groups");
        Directory.CreateDirectory($"{Agent.Root}/run/colo/tls");
        EraseVolumes();
    }

    public async Task SyncAsync()
    {
        using PeriodicTimer timer = new(Interval);
        do
        {
            if (node.IsUp)
            {
                string renewal = $$"""{"spec": {"renewTime": "{{DateTime.UtcNow:yyyy-MM-ddTHH:mm:ss.ffffffZ}}"} }""";
                await node.Api.TrySendAsync(HttpMethod.Patch, $"{Leases}/{node}", renewal);
                await Task.WhenAll(Pods.Select(pod => pod.CheckLivenessAsync()));
            }
        }
        while (await timer.WaitForNextTickAsync());
    }

    public Task KillPodsAsync() => Task.WhenAll(Pods.Select(pod => pod.KillAsync()));

    public string GuestSocket(string uid) => $"{Agent.Root}/run/colo/sockets/{uid}.sock";

    /// <summary>Leaves the agent's directories empty, but keeps its certificate.</summary>
    public void EraseVolumes()
    {
        foreach (string folder in (string[])[PoolDirectory, $"{Agent.Root}/run/colo/sockets", $"{Agent.Root}/dev/shm/colo"])
        {
            Directory.CreateDirectory(folder).Delete(recursive: true);
            Directory.CreateDirectory(folder);
        }
    }
}
