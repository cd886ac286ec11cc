using Colo.Agent.Options;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace Colo.Agent.Service;

/// <summary>Rejects a call that is made for one volume, if its UID belongs to another one on this node.</summary>
internal sealed class OwnerCheck(ReplicaRegistry replicas, AgentOptions options) : Interceptor
{
    public override Task<TResponse> UnaryServerHandler<TRequest, TResponse>(
        TRequest request, ServerCallContext context, UnaryServerMethod<TRequest, TResponse> continuation)
    {
        foreach (string text in context.RequestHeaders.GetValue(VolumeId.Header)?.Split(',', StringSplitOptions.RemoveEmptyEntries) ?? [])
        {
            VolumeId volume = VolumeId.Parse(text)
                ?? throw new RpcException(new(StatusCode.InvalidArgument, $"{VolumeId.Header}: expected NAMESPACE/NAME/UID"));
            if (replicas.OwnerOf(volume.Uid) is { } owner && volume.IsForeign(owner.Namespace, owner.Name))
            {
                throw new RpcException(new(StatusCode.NotFound, volume.RefusalOn(options.NodeName)));
            }
        }

        return continuation(request, context);
    }
}
