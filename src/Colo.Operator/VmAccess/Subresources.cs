using System.Net;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Snapshots;
using Colo.Operator.Options;
using Colo.Operator.Snapshots;
using Colo.Operator.Vms;
using Grpc.Core;
using k8s;

namespace Colo.Operator.VmAccess;

/// <param name="Node">Its agent relays the session.</param>
/// <param name="Start">The first message to that agent.</param>
internal sealed record SessionRoute(string Node, VmChunk Start)
{
    /// <summary>The single call that takes the place of a session.</summary>
    public UsageRequest? Usage { get; init; }
}

/// <param name="RouteAsync">Throws an <see cref="AccessRefusedException"/> if the object cannot be reached.</param>
internal sealed record Subresource(
    string Kind, string Plural, string Name, Func<ObjectKey, CancellationToken, Task<SessionRoute>> RouteAsync)
{
    /// <summary>Answers a request that is no WebSocket.</summary>
    public Func<ObjectKey, CancellationToken, Task<ReplicatedVolume>>? DescribeAsync { get; init; }

    /// <summary>A WebSocket starts with a GET. But a role that may read everything must not type into a guest or read a disk.</summary>
    public string Verb => Name == VmAccessApi.Usage ? "get" : "create";
}

/// <summary>The kinds of sessions, and the way to each. It needs no state of the leader.</summary>
internal sealed class Subresources(
    IKubernetes api, SnapshotSources sources, RestoreSources volumeSnapshots, ClusterWatch cluster, NodeInventory nodes,
    OperatorOptions options)
{
    private readonly ResourceClient<ReplicatedVolume> volumes = new(api, ResourceVolumes.Type);
    private readonly ResourceClient<ProtectedVirtualMachine> vms = new(api, VmWatch.Type);
    private readonly ResourceClient<ReplicatedVolumeSnapshot> snapshots = new(api, SnapshotWatch.Type);

    public IEnumerable<Subresource> All =>
    [
        .. VmAccessApi.Channels.Select(channel => new Subresource(
            ProtectedVirtualMachine.KindName, ProtectedVirtualMachine.Plural, VmAccessApi.SubresourceOf(channel),
            (key, token) => RouteToVmAsync(key, channel, token))),
        new(ReplicatedVolumeSnapshot.KindName, ReplicatedVolumeSnapshot.Plural, VmAccessApi.Export, RouteToSnapshotAsync),
        new(SnapshotResources.Snapshots.Kind!, VmAccessApi.VolumeSnapshots, VmAccessApi.Export, RouteToVolumeSnapshotAsync),
        .. new UploadSubresources(api, options, IsManaged).All,
        new(ReplicatedVolume.KindName, ReplicatedVolume.Plural, VmAccessApi.Usage, RouteToUsageOfVolumeAsync),
        new(ProtectedVirtualMachine.KindName, ProtectedVirtualMachine.Plural, VmAccessApi.Usage, RouteToUsageOfVmAsync),
    ];

    private async Task<SessionRoute> RouteToUsageOfVolumeAsync(ObjectKey key, CancellationToken token) =>
        (IsManaged(key) ? await volumes.FindAsync(key, token) : null)?.Value switch
        {
            null => throw new AccessRefusedException(HttpStatusCode.NotFound, $"the operator manages no volume {key}"),
            { Status.CurrentPrimary: [_, ..] node, DataUid: var uid } =>
                new(node, new()) { Usage = new() { Volume = $"{new VolumeId(key.Namespace, key.Name, uid)}" } },
            _ => throw new AccessRefusedException(HttpStatusCode.Conflict, $"{key.Name} has no primary"),
        };

    private async Task<SessionRoute> RouteToUsageOfVmAsync(ObjectKey key, CancellationToken token)
    {
        SessionRoute route = await RouteToVmAsync(key, VmChannel.Unspecified, token);
        return route with { Usage = new() { VmUid = route.Start.Target.VmUid } };
    }

    private async Task<SessionRoute> RouteToVmAsync(ObjectKey key, VmChannel channel, CancellationToken token)
    {
        ProtectedVirtualMachine vm = (IsManaged(key) ? await vms.FindAsync(key, token) : null)?.Value
            ?? throw new AccessRefusedException(HttpStatusCode.NotFound, $"the operator manages no VM {key}");
        return vm.Status?.Record.Primary is { } primary
            ? new(primary.Node, new() { Target = new() { VmUid = vm.Metadata.Uid, Token = primary.Token, Channel = channel } })
            : throw new AccessRefusedException(HttpStatusCode.Conflict, $"{key.Name} does not run. {vm.Status?.Message}");
    }

    private async Task<SessionRoute> RouteToSnapshotAsync(ObjectKey key, CancellationToken token) => await RouteToAsync(
        (IsManaged(key) ? await snapshots.FindAsync(key, token) : null)
            ?? throw new AccessRefusedException(HttpStatusCode.NotFound, $"the operator manages no snapshot {key}"),
        token);

    private async Task<SessionRoute> RouteToVolumeSnapshotAsync(ObjectKey key, CancellationToken token)
    {
        try
        {
            return await RouteToAsync(await volumeSnapshots.BoundToAsync(key, token), token);
        }
        catch (RpcException e)
        {
            throw new AccessRefusedException(
                e.StatusCode == StatusCode.NotFound ? HttpStatusCode.NotFound : HttpStatusCode.Conflict, Cause.Of(e));
        }
    }

    private async Task<SessionRoute> RouteToAsync(Resource<ReplicatedVolumeSnapshot> snapshot, CancellationToken token)
    {
        SourceSnapshot found = snapshot.IsBeingDeleted
            ? new(null, $"the snapshot {snapshot.Key} is being deleted")
            : await sources.LocateForExportAsync(snapshot, token);
        SnapshotLocation location = found.Location ?? throw new AccessRefusedException(
            found.IsOpening ? (HttpStatusCode)VmAccessApi.OpeningStatus : HttpStatusCode.Conflict, found.Fault!);
        string node = location.Node.Length > 0 ? location.Node : RelayOfBackup(snapshot.Value.Status?.Backup?.Reference ?? "");
        return new(node, new() { Snapshot = location.For(node) });
    }

    /// <summary>The relay can read and change the whole backup. So it must be a node that could hold the backup's volume.</summary>
    /// <param name="reference">NAMESPACE/UID/ID. The UID also finds the volume of a backup that was imported.</param>
    private string RelayOfBackup(string reference)
    {
        IReadOnlyList<NodeFacts> facts =
            nodes.Facts() ?? throw new AccessRefusedException(HttpStatusCode.ServiceUnavailable, "the operator is starting. Try again");
        string uid = StoredBackup.RepositoryIn(reference).Split('/')[^1];
        ReplicatedVolume? volume = cluster.Volumes.FirstOrDefault(one => one.Value.DataUid == uid)?.Value;
        try
        {
            return Placement.ChooseRelay(
                uid, volume?.Spec.Placement ?? new(), [.. volume?.Status?.Nodes() ?? []], facts);
        }
        catch (PlacementException e)
        {
            throw new AccessRefusedException(HttpStatusCode.Conflict, $"no node may read the backup. {e.Message}");
        }
    }

    private bool IsManaged(ObjectKey key) =>
        options.WatchNamespaces.Count == 0 || options.WatchNamespaces.Contains(key.Namespace, StringComparer.Ordinal);
}
