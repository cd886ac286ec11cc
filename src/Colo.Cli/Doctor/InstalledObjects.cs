using System.Text.Json.Nodes;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Doctor;

/// <summary>The objects of one installation. The number of requests does not grow with the number of Ready nodes.</summary>
internal sealed class InstalledObjects
{
    public const string Storage = "storage.k8s.io";

    public required string KubernetesVersion { get; init; }

    /// <summary>Null if the user named none and no installation was found.</summary>
    public required string? Namespace { get; init; }

    /// <summary>The plurals that the API server serves in our group.</summary>
    public required Reading<string[]> Served { get; init; }

    public required Reading<V1Deployment[]> Deployments { get; init; }

    public required Reading<V1DaemonSet[]> DaemonSets { get; init; }

    public required Reading<V1Pod[]> Pods { get; init; }

    public required Reading<Corev1Event[]> Warnings { get; init; }

    public required Reading<V1Lease[]> Leases { get; init; }

    /// <summary>Empty if no operator renews the Lease.</summary>
    public required Reading<string> Leader { get; init; }

    public required Reading<ColoNode[]> ColoNodes { get; init; }

    public required Reading<V1Namespace> NamespaceObject { get; init; }

    public required Reading<V1Node[]> Nodes { get; init; }

    public required Reading<StrandedPod[]> StrandedPods { get; init; }

    public required Reading<V1Pod[]> EtcdPods { get; init; }

    public required Reading<V1CSIDriver[]> Drivers { get; init; }

    public required Reading<V1CSINode[]> CsiNodes { get; init; }

    public required Reading<V1StorageClass[]> Classes { get; init; }

    public required Safety Safety { get; init; }

    public bool IsAbsent => Deployments.OrNull?.Any(d => d.Is(Workloads.Operator)) == false
        && DaemonSets.OrNull?.Any(d => d.Is(Workloads.Agent)) == false;

    public V1PodSpec AgentTemplate => DaemonSets.Value.FirstOrDefault(d => d.Is(Workloads.Agent))?.Spec.Template.Spec
        ?? throw new NotCheckedException("The agents' DaemonSet is missing.", NotCheckedException.NeedsRepair);

    /// <summary>Null if the CSI driver is off.</summary>
    public string? KubeletDirectory => AgentTemplate.Flag("--csi-kubelet-directory").LastOrDefault();

    /// <summary>The ColoNodes, if an operator keeps them up to date.</summary>
    public ColoNode[] Published => Leader.Value.Length > 0
        ? ColoNodes.Value
        : throw new NotCheckedException("No operator publishes the state of the nodes.", NotCheckedException.NeedsRepair);

    public static async Task<InstalledObjects> ReadAsync(ClusterConnection cluster, string? space, CancellationToken token)
    {
        string version = await ClusterFault.ExplainedAsync(cluster, () => GetAsync(cluster, "version", token));
        ListOptions workloads = new() { Namespace = space, LabelSelector = $"{Workloads.ComponentLabel} in (operator,agent,keeper)" };
        Reading<V1Deployment[]> deployments = await All<V1Deployment>(new("apps", "v1", "deployments"), workloads);
        Reading<V1DaemonSet[]> sets = await All<V1DaemonSet>(new("apps", "v1", "daemonsets"), workloads);
        string[] found =
        [
            .. (deployments.OrNull ?? []).Select(d => d.Metadata).Concat((sets.OrNull ?? []).Select(d => d.Metadata))
                .Where(Workloads.IsOfChart).Select(m => m.NamespaceProperty).Distinct(StringComparer.Ordinal),
        ];
        space ??= found.Length <= 1
            ? found.FirstOrDefault()
            : throw new CommandException(ExitCode.Usage, $"there are installations in {string.Join(", ", found)}. Choose one with -n");
        ResourceClient<V1Namespace> namespaces = cluster.Of<V1Namespace>(new("", "v1", "namespaces"));
        Reading<V1Node[]> nodes = await All(ResourceTypes.Nodes, new());
        Reading<string> leader = await Reading.OfAsync(() => LeaderAsync(cluster, Space(), token), token);
        return new()
        {
            KubernetesVersion = (string?)JsonNode.Parse(version)?["gitVersion"] ?? "",
            Namespace = space,
            Deployments = deployments,
            DaemonSets = sets,
            Served = await Reading.OfAsync(() => ServedAsync(cluster, token), token),
            Leader = leader,
            Pods = await Inside(ResourceTypes.Pods),
            Warnings = await Inside(ResourceTypes.Events, "type=Warning"),
            Leases = await Inside(ResourceTypes.Leases),
            ColoNodes = await Inside(NodeClient.Type),
            NamespaceObject = await Reading.OfAsync(async () => (await namespaces.GetAsync(new("", Space()), token)).Value, token),
            Nodes = nodes,
            StrandedPods = await Reading.OfAsync(() => StrandedPodsCheck.ReadAsync(cluster, nodes.Value, token), token),
            EtcdPods = await All(ResourceTypes.Pods, ClusterForecast.StaticEtcdPods),
            Drivers = await All<V1CSIDriver>(new(Storage, "v1", "csidrivers"), new()),
            CsiNodes = await All<V1CSINode>(new(Storage, "v1", "csinodes"), new()),
            Classes = await All<V1StorageClass>(new(Storage, "v1", "storageclasses"), new()),
            Safety = new(
                await Reading.ListAsync<Safety.Volume>(cluster, ReplicatedVolume.Plural, scope: null, token),
                await Reading.ListAsync<Safety.Vm>(cluster, ProtectedVirtualMachine.Plural, scope: null, token),
                await Reading.ListAsync<SnapshotSchedule>(cluster, SnapshotSchedule.Plural, scope: null, token),
                await Reading.ListAsync<ReplicatedVolumeSnapshot>(cluster, ReplicatedVolumeSnapshot.Plural, scope: null, token),
                await Reading.ListAsync<Standby>(cluster, Standby.Plural, scope: null, token))
            {
                OperatorNamespace = space,
                OperatorRuns = () => leader.Value.Length > 0,
            },
        };

        string Space() => space ?? throw new NotCheckedException("The operator's namespace is unknown.", "Name it with -n.");

        Task<Reading<T[]>> All<T>(ResourceType<T> type, ListOptions options) =>
            Reading.OfAsync(() => ListAsync(cluster, type, options, token), token);

        Task<Reading<T[]>> Inside<T>(ResourceType<T> type, string? fields = null) =>
            Reading.OfAsync(() => ListAsync(cluster, type, new() { Namespace = Space(), FieldSelector = fields }, token), token);
    }

    /// <summary>Omits ended pods. An evicted one stays long after it was replaced.</summary>
    public IEnumerable<V1Pod> PodsOf(string component) =>
        Pods.Value.Where(pod => pod.Is(component) && pod.Status?.Phase is not ("Failed" or "Succeeded"));

    public bool IsOnDeadNode(V1Pod pod) => Nodes.OrNull?.FirstOrDefault(node => node.Name() == pod.Node())?.IsReady() == false;

    public string? LastWarning(Func<Corev1Event, bool> matches) =>
        Warnings.OrNull?.Where(matches).MaxBy(e => e.LastTimestamp ?? e.EventTime)?.Message;

    public static async Task<T[]> ListAsync<T>(
        ClusterConnection cluster, ResourceType<T> type, ListOptions options, CancellationToken token)
    {
        ResourceList<T> list = await cluster.Of(type).ListAsync(options, token);
        return list.Unreadable is [var first, ..]
            ? throw new NotCheckedException($"{type.Plural} {first.Key} cannot be read: {first.Reason}", "Use a newer coloctl.")
            : [.. list.Items.Select(item => item.Value)];
    }

    private static async Task<string[]> ServedAsync(ClusterConnection cluster, CancellationToken token)
    {
        try
        {
            JsonNode? discovery = JsonNode.Parse(await GetAsync(cluster, $"apis/{ReplicatedVolume.GroupVersion}", token));
            return [.. (discovery?["resources"]?.AsArray() ?? []).Select(resource => (string)resource!["name"]!)];
        }
        catch (ApiException e) when (e.Kind == ApiErrorKind.NotFound)
        {
            return [];
        }
    }

    private static async Task<string> LeaderAsync(ClusterConnection cluster, string space, CancellationToken token)
    {
        ListOptions named = new() { Namespace = space, FieldSelector = $"metadata.name={OperatorLease.Name}" };
        V1Lease[] leases = await ListAsync(cluster, ResourceTypes.Leases, named, token);
        V1Lease[]? before = null;
        if (OperatorLease.SecondReadAfter(leases, DateTimeOffset.UtcNow) is { } delay)
        {
            await Task.Delay(delay, token);
            (before, leases) = (leases, await ListAsync(cluster, ResourceTypes.Leases, named, token));
        }

        return leases is [{ Spec.HolderIdentity: { } holder }] && OperatorLease.Warning(leases, DateTimeOffset.UtcNow, null, before) is null
            ? holder
            : "";
    }

    private static Task<string> GetAsync(ClusterConnection cluster, string path, CancellationToken token) =>
        ApiText.GetAsync(cluster.Client, path, cluster.Timeout, PodAccess.MaxBytes, token);
}
