using System.Net;
using System.Text.Json.Nodes;
using Colo.Stacked.Logs;
using Colo.Testing;

namespace Colo.Stacked.Cluster;

/// <summary>Three nodes that each run a part of the control plane. The cluster ends with the <see cref="Sandbox"/>.</summary>
internal sealed class StackedCluster(IReadOnlyList<Node> nodes, IPAddress host, RunLog log)
{
    public const string Volumes = "/apis/colo.dev/v1alpha1/namespaces/default/replicatedvolumes";

    private EtcdTiming timing = EtcdTiming.Default;
    private IReadOnlyList<Node> operators = [];

    public IReadOnlyList<Node> Nodes => nodes;

    /// <summary>The address of this program and of the relays.</summary>
    public IPAddress Host => host;

    public RunLog Log => log;

    /// <summary>The API server of a node that is up.</summary>
    public ApiServer Api => nodes.Last(node => node.IsUp).Api;

    /// <summary>How often an agent or an operator has exited by itself, or has failed its liveness probe.</summary>
    public int Restarts => Pods.Sum(pod => pod.Restarts);

    private IEnumerable<Pod> Pods => nodes.SelectMany(node => node.Kubelet.Pods);

    /// <summary>Starts the control plane and installs the chart. No agent or operator runs yet.</summary>
    public static async Task<StackedCluster> StartAsync(string operatorCheckout, string agentCheckout, RunLog log)
    {
        Links links = await Links.CreateAsync("s");
        Credentials credentials = new();
        List<Node> nodes = [.. Enumerable.Range(1, 3).Select(number => new Node(number, links, credentials, log))];
        foreach (Node node in nodes)
        {
            await node.CreateAsync();
        }

        StackedCluster cluster = new(nodes, links.Host, log);
        await cluster.BootAsync();
        Chart chart = await Chart.InstallAsync(
            cluster.Api, await credentials.KubectlAsync(cluster.Api.Address), operatorCheckout, agentCheckout);
        await Task.WhenAll(nodes.Select(node => node.Kubelet.RegisterAsync(chart, credentials)));
        foreach (Task loop in nodes.SelectMany(n => (Task[])[n.Proxy.SyncAsync(nodes), n.Proxy.Relay.ServeAsync(), n.Kubelet.SyncAsync()]))
        {
            _ = loop.ContinueWith(ended => log.Fail($"an emulated part of a node has stopped: {ended.Exception}"), TaskScheduler.Default);
        }

        log.Print($"operator: {chart.Operator.Program}");
        log.Print($"agents:   {chart.Agent.Program}");
        return cluster;
    }

    /// <summary>Ends the agents and operators, removes all their data and objects, and boots the control plane of a dead node.</summary>
    public async Task ResetAsync(EtcdTiming wanted)
    {
        await Task.WhenAll(nodes.Select(node => node.Kubelet.KillPodsAsync()));
        if (wanted != timing)
        {
            timing = wanted;
            await Task.WhenAll(nodes.Select(node => node.Etcd.KillAsync()));
        }

        await BootAsync();
        foreach (JsonNode? volume in (await Api.GetAsync(Volumes))["items"]!.AsArray())
        {
            string path = $"{Volumes}/{volume!["metadata"]!["name"]}";
            await Api.SendAsync(HttpMethod.Patch, path, """{"metadata": {"finalizers": null}}""");
            await Api.DeleteAsync(path);
        }

        await Api.DeleteAsync(OperatorLease.Collection);
        await Api.DeleteAsync($"/apis/colo.dev/v1alpha1/namespaces/{Chart.Namespace}/colonodes");
        await Api.DeleteAsync($"/api/v1/namespaces/{Chart.Namespace}/pods?gracePeriodSeconds=0&labelSelector=app.kubernetes.io/component");
        foreach (Node node in nodes)
        {
            node.Kubelet.EraseVolumes();
        }
    }

    /// <summary>Starts the agents and two operators, and waits until both reach all agents.</summary>
    public async Task StartPodsAsync(Node leader, Node standby)
    {
        await OperatorLease.ReserveAsync(Api, leader);
        operators = [leader, standby];

        // An operator publishes the CA that the agents mount.
        leader.Kubelet.Operator.Start();
        await Task.WhenAll(nodes.Select(node => node.Kubelet.Agent.MountSecretsAsync()));
        await EnsurePodsAsync();
    }

    /// <summary>Boots the dead node with its pods.</summary>
    public async Task ReviveAsync()
    {
        await BootAsync();
        await EnsurePodsAsync();
    }

    public Task WaitForEndpointsAsync() => Eventually.TrueAsync(
        () => nodes.All(node => node.Proxy.Endpoints.Count == nodes.Count), "the Service has all endpoints");

    /// <summary>Waits until an operator on a living node has renewed the Lease after <paramref name="time"/>.</summary>
    public Task WaitForLeaderAsync(DateTime time) => Eventually.TrueAsync(
        async () => await OperatorLease.ReadAsync(Api) is var lease && lease.Renewed > time && nodes.Any(n => n.IsUp && lease.IsHeldBy(n)),
        "an operator leads");

    private Task BootAsync() => Task.WhenAll(nodes.Select(node => node.BootAsync(nodes, timing)));

    private async Task EnsurePodsAsync()
    {
        List<Pod> pods = [.. operators.Select(node => node.Kubelet.Operator), .. nodes.Select(node => node.Kubelet.Agent)];
        pods.ForEach(pod => pod.Start());
        foreach (Pod pod in pods)
        {
            await pod.WaitForReadyAsync();
        }

        foreach (Node node in operators)
        {
            await node.Kubelet.Operator.WaitForMetricAsync($$"""colo_operator_agents{state="answering"} {{nodes.Count}}""");
        }
    }
}
