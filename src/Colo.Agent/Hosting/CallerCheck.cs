using Colo.Agent.Listeners;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace Colo.Agent.Hosting;

/// <summary>Rejects a gRPC caller whose certificate is trusted but is not the operator's, with PERMISSION_DENIED.</summary>
public sealed class CallerCheck(PeerNames peers) : Interceptor
{
    public override Task<TResponse> UnaryServerHandler<TRequest, TResponse>(
        TRequest request, ServerCallContext context, UnaryServerMethod<TRequest, TResponse> continuation)
    {
        Require(context);
        return continuation(request, context);
    }

    public override Task ServerStreamingServerHandler<TRequest, TResponse>(
        TRequest request,
        IServerStreamWriter<TResponse> responseStream,
        ServerCallContext context,
        ServerStreamingServerMethod<TRequest, TResponse> continuation)
    {
        Require(context);
        return continuation(request, responseStream, context);
    }

    public override Task<TResponse> ClientStreamingServerHandler<TRequest, TResponse>(
        IAsyncStreamReader<TRequest> requestStream,
        ServerCallContext context,
        ClientStreamingServerMethod<TRequest, TResponse> continuation)
    {
        Require(context);
        return continuation(requestStream, context);
    }

    public override Task DuplexStreamingServerHandler<TRequest, TResponse>(
        IAsyncStreamReader<TRequest> requestStream,
        IServerStreamWriter<TResponse> responseStream,
        ServerCallContext context,
        DuplexStreamingServerMethod<TRequest, TResponse> continuation)
    {
        Require(context);
        return continuation(requestStream, responseStream, context);
    }

    private void Require(ServerCallContext context)
    {
        ConnectionInfo connection = context.GetHttpContext().Connection;
        if (peers.RefusalOfOperator(connection.ClientCertificate, isTcp: connection.RemoteIpAddress is not null, context.Peer)
            is { } refusal)
        {
            // A connection keeps its certificate, so a caller with a corrected one needs a new connection.
            connection.RequestClose();
            throw new RpcException(new Status(StatusCode.PermissionDenied, refusal));
        }
    }
}
