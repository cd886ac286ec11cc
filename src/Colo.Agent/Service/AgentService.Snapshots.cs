using Colo.Contracts;
using Grpc.Core;

namespace Colo.Agent.Service;

public sealed partial class AgentService
{
    public override Task<ListSnapshotsReply> ListSnapshots(ListSnapshotsRequest request, ServerCallContext context) =>
        HandleAsync(context, () => snapshots.ListAsync(request, context.CancellationToken));

    public override Task<CutSnapshotReply> CutSnapshot(CutSnapshotRequest request, ServerCallContext context) =>
        HandleAsync(context, () => snapshots.CutAsync(request, context.CancellationToken));

    public override Task<FetchSnapshotReply> FetchSnapshot(FetchSnapshotRequest request, ServerCallContext context) =>
        HandleAsync(context, () => snapshots.FetchAsync(request, context.CancellationToken));

    public override Task<RemoveSnapshotReply> RemoveSnapshot(RemoveSnapshotRequest request, ServerCallContext context) =>
        HandleAsync(context, () => snapshots.RemoveAsync(request, context.CancellationToken));

    public override Task<StoreVmDefinitionReply> StoreVmDefinition(StoreVmDefinitionRequest request, ServerCallContext context) =>
        HandleAsync(context, () => snapshots.StoreDefinitionAsync(request));

    public override Task<ReadVmDefinitionReply> ReadVmDefinition(ReadVmDefinitionRequest request, ServerCallContext context) =>
        HandleAsync(context, () => snapshots.ReadDefinitionAsync(request, context.CancellationToken));
}
