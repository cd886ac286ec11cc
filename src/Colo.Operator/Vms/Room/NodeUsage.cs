using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;
using k8s.Models;

namespace Colo.Operator.Vms.Room;

/// <summary>
/// Sums the requests of the pods on each storage node. It lists them in turn and keeps only the sums, so its memory does not grow with the
/// pods of tenants. A node whose list fails keeps its last sums for a while.
/// </summary>
internal sealed class NodeUsage(IKubernetes api, ClusterWatch cluster, OperatorOptions options, TimeProvider time)
    : IControllerSource, IReconciler
{
    /// <summary>The pause is this many times as long as the pass, which limits the load on the API server of a large cluster.</summary>
    private const int PauseFactor = 10;

    private const int PageSize = 250;

    /// <summary>The keeper and QEMU each request one.</summary>
    private const int TunDevicesPerVm = 2;

    private static readonly TimeSpan ShortestPause = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan LongestPause = TimeSpan.FromMinutes(1);

    /// <summary>Longer than an outage of one API server.</summary>
    private static readonly TimeSpan LongestFailure = TimeSpan.FromMinutes(1);

    private readonly ConcurrentDictionary<string, long> failsSince = new(StringComparer.Ordinal);
    private readonly ResourceClient<SizedPod> pods = new(api, SizedPod.Type, time);
    private readonly ConcurrentDictionary<string, Sums> byNode = new(StringComparer.Ordinal);

    /// <inheritdoc cref="Control.RoomLedger.Unknown"/>
    public string[] Unknown => [.. failsSince.Where(node => time.GetElapsedTime(node.Value) >= LongestFailure).Select(node => node.Key)];

    public IEnumerable<ControllerDefinition> DefineControllers() =>
        [ControllerDefinition.OfPasses("vmroom", this, LongestPause) with { Synced = cluster.Synced }];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        long start = time.GetTimestamp();
        string[] nodes =
            [.. cluster.Nodes.Where(n => cluster.IsStorageNode(n.Value) && Allocatable(n.Value, "memory") > 0).Select(n => n.Key.Name)];
        byNode.Keys.Except(nodes, StringComparer.Ordinal).ToList().ForEach(gone => byNode.TryRemove(gone, out _));
        failsSince.Keys.Except(nodes, StringComparer.Ordinal).ToList().ForEach(gone => failsSince.TryRemove(gone, out _));
        ApiException? failure = null;
        foreach (string node in nodes)
        {
            try
            {
                byNode[node] = await ReadAsync(node, token);
                failsSince.TryRemove(node, out _);
            }
            catch (ApiException e)
            {
                failure = e;
                failsSince.TryAdd(node, time.GetTimestamp());
            }
        }

        long pauseTicks = Math.Clamp(PauseFactor * time.GetElapsedTime(start).Ticks, ShortestPause.Ticks, LongestPause.Ticks);
        return failure is null ? ReconcileResult.After(new(pauseTicks)) : throw failure;
    }

    /// <summary>Each node's free room for VMs. A node that was not read yet, or is unknown, is missing.</summary>
    /// <param name="isOfVm">True for the name of a pod in the operator's namespace that the caller counts itself.</param>
    public Dictionary<string, VmRoom> Rooms(Func<string, bool> isOfVm)
    {
        Dictionary<string, VmRoom> rooms = new(StringComparer.Ordinal);
        foreach ((string name, Sums sums) in byNode.ExceptBy(Unknown, node => node.Key, StringComparer.Ordinal))
        {
            if (cluster.Node(name)?.Value is { } node)
            {
                double Left(string resource) => Allocatable(node, resource) - sums.Others.GetValueOrDefault(resource);
                double Devices(string resource, int perVm) => resource.Length == 0 ? int.MaxValue : Left(resource) / perVm;
                VmRoom room = new(
                    Whole(Left("memory")), Whole(1000 * Left("cpu")), Whole(Allocatable(node, "pods") - sums.OtherPods),
                    (long)Math.Min(Devices(options.Vm.KvmResource, 1), Devices(options.Vm.TunResource, TunDevicesPerVm)));
                rooms[name] = sums.Own.Where(pod => !isOfVm(pod.Key))
                    .Aggregate(room with { Fault = FaultOf(node) }, (left, pod) => left.Minus(pod.Value));
            }
        }

        return rooms;
    }

    /// <summary>Null unless the last list had this pod of the operator's namespace.</summary>
    public VmRoom? RequestsOf(string node, string pod) => byNode.GetValueOrDefault(node)?.Own.GetValueOrDefault(pod);

    private async Task<Sums> ReadAsync(string node, CancellationToken token)
    {
        string[] devices = [.. new[] { options.Vm.KvmResource, options.Vm.TunResource }.Where(name => name.Length > 0)];
        Dictionary<string, double> others = devices.Union(["memory", "cpu"]).ToDictionary(name => name, _ => 0.0, StringComparer.Ordinal);
        Dictionary<string, VmRoom> own = new(StringComparer.Ordinal);
        int count = 0;
        ListOptions which = new() { FieldSelector = $"spec.nodeName={node},status.phase!=Succeeded,status.phase!=Failed" };
        await foreach (Resource<SizedPod> found in pods.EnumerateAsync(which, PageSize, token))
        {
            SizedPod pod = found.Value;
            if (pod.TakesRoom && found.Key.Namespace == options.Namespace)
            {
                own[found.Key.Name] = new(
                    Whole(pod.Request("memory")), Whole(1000 * pod.Request("cpu")), Pods: 1, devices.Any(d => pod.Request(d) > 0) ? 1 : 0);
            }
            else if (pod.TakesRoom)
            {
                count++;
                others.Keys.ToList().ForEach(resource => others[resource] += pod.Request(resource));
            }
        }

        return new(others, count, own);
    }

    /// <summary>Under memory pressure alone, a kubelet still admits pods that have requests.</summary>
    private static string? FaultOf(V1Node node) => node.Status?.Conditions?.Select(condition => condition switch
    {
        { Type: "DiskPressure" or "PIDPressure", Status: "True" } => $"has {condition.Type}",
        { Type: "Ready", Status: not "True" } => "is not ready",
        _ => null,
    }).FirstOrDefault(fault => fault is not null);

    private static double Allocatable(V1Node node, string resource) =>
        node.Status?.Allocatable?.TryGetValue(resource, out ResourceQuantity? amount) == true ? SizedPod.Amount(amount?.ToString()) : 0;

    private static long Whole(double amount) => (long)Math.Round(Math.Clamp(amount, -(1L << 55), 1L << 55));

    /// <param name="Others">By resource, the requests of the pods in other namespaces.</param>
    /// <param name="Own">By name, the pods in the operator's namespace.</param>
    private sealed record Sums(Dictionary<string, double> Others, int OtherPods, Dictionary<string, VmRoom> Own);
}
