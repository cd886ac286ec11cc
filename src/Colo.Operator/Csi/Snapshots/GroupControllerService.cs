using Colo.Csi;
using Colo.Operator.Csi.Volumes;
using Grpc.Core;
using RpcType = Colo.Csi.GroupControllerServiceCapability.Types.RPC.Types.Type;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>The CSI GroupController service.</summary>
internal sealed class GroupControllerService(SnapshotCalls snapshots) : GroupController.GroupControllerBase
{
    public override Task<GroupControllerGetCapabilitiesResponse> GroupControllerGetCapabilities(
        GroupControllerGetCapabilitiesRequest request, ServerCallContext context) =>
        Task.FromResult(new GroupControllerGetCapabilitiesResponse
        {
            Capabilities = { new GroupControllerServiceCapability { Rpc = new() { Type = RpcType.CreateDeleteGetVolumeGroupSnapshot } } },
        });

    public override Task<CreateVolumeGroupSnapshotResponse> CreateVolumeGroupSnapshot(
        CreateVolumeGroupSnapshotRequest request, ServerCallContext context) => ControllerService.CallApiAsync(async () =>
        {
            SnapshotRequest[] orders = SnapshotRequest.ParseGroup(request.Name, request.SourceVolumeIds, request.Parameters);
            Snapshot[] existing = await snapshots.MembersAsync(orders[0].Spec.Group!, [], context.CancellationToken);
            if (existing.Any(member => !request.SourceVolumeIds.Contains(member.SourceVolumeId)))
            {
                throw CsiError.Of(StatusCode.AlreadyExists, $"The group snapshot {orders[0].Spec.Group} exists, but it has other volumes.");
            }

            return new CreateVolumeGroupSnapshotResponse
            {
                GroupSnapshot = ToMessage(await snapshots.CreateAsync(orders, context.CancellationToken)),
            };
        });

    public override Task<DeleteVolumeGroupSnapshotResponse> DeleteVolumeGroupSnapshot(
        DeleteVolumeGroupSnapshotRequest request, ServerCallContext context) => ControllerService.CallApiAsync(async () =>
        {
            Snapshot[] members = await snapshots.MembersAsync(request.GroupSnapshotId, request.SnapshotIds, context.CancellationToken);
            foreach (Snapshot member in members)
            {
                await snapshots.DeleteAsync(member.SnapshotId, context.CancellationToken);
            }

            return new DeleteVolumeGroupSnapshotResponse();
        });

    public override Task<GetVolumeGroupSnapshotResponse> GetVolumeGroupSnapshot(
        GetVolumeGroupSnapshotRequest request, ServerCallContext context) => ControllerService.CallApiAsync(async () =>
        {
            Snapshot[] members = await snapshots.MembersAsync(request.GroupSnapshotId, request.SnapshotIds, context.CancellationToken);
            return members.Length >= Math.Max(1, request.SnapshotIds.Count)
                ? new GetVolumeGroupSnapshotResponse { GroupSnapshot = ToMessage(members) }
                : throw CsiError.Of(StatusCode.NotFound, $"The group {request.GroupSnapshotId} or one of its members does not exist.");
        });

    private static VolumeGroupSnapshot ToMessage(Snapshot[] members) => new()
    {
        GroupSnapshotId = members[0].GroupSnapshotId,
        Snapshots = { members },
        CreationTime = members[0].CreationTime,
        ReadyToUse = members.All(member => member.ReadyToUse),
    };
}
