using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Csi.Snapshots;
using Grpc.Core;
using RpcType = Colo.Csi.ControllerServiceCapability.Types.RPC.Types.Type;

namespace Colo.Operator.Csi.Volumes;

/// <summary>The CSI Controller service. A standby serves it too, because the sidecars elect their own leader.</summary>
internal sealed class ControllerService(DriverVolumes volumes, SnapshotCalls snapshots, TimeProvider time)
    : Colo.Csi.Controller.ControllerBase
{
    private static readonly TimeSpan CachePollInterval = TimeSpan.FromMilliseconds(100);

    private static readonly RpcType[] Capabilities =
    [
        RpcType.CreateDeleteVolume, RpcType.GetCapacity, RpcType.CloneVolume, RpcType.SingleNodeMultiWriter, RpcType.ExpandVolume,
        RpcType.CreateDeleteSnapshot, RpcType.ListSnapshots,
    ];

    private readonly ConcurrentDictionary<string, bool> busyVolumes = new(StringComparer.Ordinal);

    public override Task<ControllerGetCapabilitiesResponse> ControllerGetCapabilities(
        ControllerGetCapabilitiesRequest request, ServerCallContext context) =>
        Task.FromResult(new ControllerGetCapabilitiesResponse
        {
            Capabilities = { Capabilities.Select(type => new ControllerServiceCapability { Rpc = new() { Type = type } }) },
        });

    public override Task<CreateVolumeResponse> CreateVolume(CreateVolumeRequest request, ServerCallContext context)
    {
        VolumeOrder order = VolumeOrder.Parse(request);
        return RunExclusivelyAsync(order.Name, async () =>
        {
            Resource<ReplicatedVolume> volume = await volumes.EnsureAsync(order, label: null, context.CancellationToken);
            await WaitUntilUsableAsync(volume, context.CancellationToken);
            long capacity = volume.Value.Spec.Size.Bytes;
            return new CreateVolumeResponse
            {
                Volume = new()
                {
                    VolumeId = order.Name,
                    CapacityBytes = capacity,
                    ContentSource = request.VolumeContentSource,
                    AccessibleTopology = { new Topology { Segments = { [CsiDriver.PresenceKey] = CsiDriver.Present } } },
                },
            };
        });
    }

    public override Task<DeleteVolumeResponse> DeleteVolume(DeleteVolumeRequest request, ServerCallContext context) =>
        RunExclusivelyAsync(RequireId(request.VolumeId), async () =>
        {
            await volumes.DeleteAsync(request.VolumeId, context.CancellationToken);
            return new DeleteVolumeResponse();
        });

    /// <summary>The node must act also for a block volume, because its loop device keeps its size.</summary>
    public override Task<ControllerExpandVolumeResponse> ControllerExpandVolume(
        ControllerExpandVolumeRequest request, ServerCallContext context)
    {
        string name = RequireId(request.VolumeId);
        ByteQuantity wanted = VolumeOrder.ParseExpansion(request.CapacityRange);
        return RunExclusivelyAsync(name, async () =>
        {
            CallWait wait = new(time, CachePollInterval);
            ByteQuantity? size;
            while ((size = await volumes.GrowAsync(name, wanted, context.CancellationToken)) is null)
            {
                await wait.PauseAsync(
                    $"The volume {volumes.KeyOf(name)} has not grown yet: {volumes.Cached(name)?.Value.Status?.Message}",
                    context.CancellationToken);
            }

            return new ControllerExpandVolumeResponse { CapacityBytes = size.Value.Bytes, NodeExpansionRequired = true };
        });
    }

    public override async Task<ValidateVolumeCapabilitiesResponse> ValidateVolumeCapabilities(
        ValidateVolumeCapabilitiesRequest request, ServerCallContext context)
    {
        string name = RequireId(request.VolumeId);
        if (request.VolumeCapabilities.Count == 0)
        {
            throw CsiError.Invalid("The volume capabilities are missing.");
        }

        if (await CallApiAsync(() => volumes.FindAsync(name, context.CancellationToken)) is not { IsBeingDeleted: false })
        {
            throw CsiError.Of(StatusCode.NotFound, $"The volume {volumes.KeyOf(name)} does not exist.");
        }

        // The answer repeats only what was checked. The parameters were not.
        return VolumeOrder.WhyUnsupported(request.VolumeCapabilities) is { } reason
            ? new() { Message = reason }
            : new() { Confirmed = new() { VolumeCapabilities = { request.VolumeCapabilities } } };
    }

    /// <summary>Ignores the capabilities, because the stock provisioner sends one without an access mode.</summary>
    public override Task<GetCapacityResponse> GetCapacity(GetCapacityRequest request, ServerCallContext context)
    {
        PlacementCapacity capacity = volumes.Capacity(VolumeOrder.ParseSpec(request.Parameters, new(VolumeOrder.MinBytes)));
        return Task.FromResult(
            new GetCapacityResponse { AvailableCapacity = capacity.TotalBytes, MaximumVolumeSize = capacity.LargestBytes });
    }

    public override Task<CreateSnapshotResponse> CreateSnapshot(CreateSnapshotRequest request, ServerCallContext context) =>
        CallApiAsync(async () =>
        {
            SnapshotRequest order = SnapshotRequest.Parse(request.Name, request.SourceVolumeId, request.Parameters);
            return new CreateSnapshotResponse { Snapshot = (await snapshots.CreateAsync([order], context.CancellationToken))[0] };
        });

    public override Task<DeleteSnapshotResponse> DeleteSnapshot(DeleteSnapshotRequest request, ServerCallContext context) =>
        CallApiAsync(async () =>
        {
            await snapshots.DeleteAsync(request.SnapshotId, context.CancellationToken);
            return new DeleteSnapshotResponse();
        });

    public override Task<ListSnapshotsResponse> ListSnapshots(Colo.Csi.ListSnapshotsRequest request, ServerCallContext context) =>
        CallApiAsync(() => snapshots.ListAsync(request, context.CancellationToken));

    private async Task WaitUntilUsableAsync(Resource<ReplicatedVolume> volume, CancellationToken token)
    {
        CallWait wait = new(time, CachePollInterval);
        while (!DriverVolumes.IsUsable(volume.Value))
        {
            await wait.PauseAsync($"The volume {volume.Key} is not ready yet: {volume.Value.Status?.Message}", token);
            if (volumes.Cached(volume.Key.Name) is { } latest && latest.Uid == volume.Uid)
            {
                volume = latest;
            }
        }
    }

    private async Task<T> RunExclusivelyAsync<T>(string name, Func<Task<T>> call)
    {
        if (!busyVolumes.TryAdd(name, true))
        {
            throw CsiError.Of(StatusCode.Aborted, $"Another call for the volume {name} is still running.");
        }

        try
        {
            return await CallApiAsync(call);
        }
        finally
        {
            busyVolumes.TryRemove(name, out _);
        }
    }

    /// <summary>A failed write may have been applied. UNAVAILABLE makes the caller repeat the call, so that no volume is leaked.</summary>
    public static async Task<T> CallApiAsync<T>(Func<Task<T>> call)
    {
        try
        {
            return await call();
        }
        catch (ApiException e)
        {
            throw CsiError.Of(StatusCode.Unavailable, e.Message);
        }
    }

    private static string RequireId(string volumeId) =>
        volumeId.Length > 0 ? volumeId : throw CsiError.Invalid("The volume ID is missing.");
}
