using Colo.Agent.Volumes;
using Colo.Contracts;
using Grpc.Core;

namespace Colo.Agent.Service;

public sealed class InventoryService(ReplicaRegistry replicas, SetAsideCopies setAside) : Inventory.InventoryBase
{
    /// <summary>Half of the operator's limit for a reply.</summary>
    private const int PageBytes = 32 << 10;

    public override async Task<ListCopiesReply> ListCopies(ListCopiesRequest request, ServerCallContext context)
    {
        (PoolCopy[] kept, bool isPartial) = await setAside.ListAsync(context.CancellationToken);
        ListCopiesReply reply = new() { IsPartial = isPartial || !replicas.IsAdopted };
        int bytes = 0;
        foreach (PoolCopy copy in replicas.Copies().Concat(kept)
            .Where(c => string.CompareOrdinal(c.Uid, request.AfterUid) > 0).OrderBy(c => c.Uid, StringComparer.Ordinal))
        {
            if (bytes >= PageBytes && copy.Uid != reply.Copies[^1].Uid)
            {
                reply.HasMore = true;
                break;
            }

            reply.Copies.Add(copy);
            bytes += copy.CalculateSize();
        }

        return reply;
    }

    public override async Task<DeleteSetAsideReply> DeleteSetAside(DeleteSetAsideRequest request, ServerCallContext context)
    {
        try
        {
            // The UID is only compared with the listed ones, and never becomes part of a path.
            await setAside.DeleteAsync(request.Uid, context.CancellationToken);
            return new();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new RpcException(new Status(StatusCode.Unavailable, e.Message));
        }
    }
}
