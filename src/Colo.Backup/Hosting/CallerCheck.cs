using Colo.Backup.Options;
using Colo.Contracts;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace Colo.Backup.Hosting;

/// <summary>With TLS, only the operator may call over TCP. A unix socket is protected by its mode. All calls are unary.</summary>
internal sealed class CallerCheck(BackupOptions options, ILogger<CallerCheck> log) : Interceptor
{
    public override Task<TResponse> UnaryServerHandler<TRequest, TResponse>(
        TRequest request, ServerCallContext context, UnaryServerMethod<TRequest, TResponse> continuation)
    {
        ConnectionInfo connection = context.GetHttpContext().Connection;
        string? refusal =
            connection.ClientCertificate is { } certificate ? CertificateNames.RefusalOfOperator(certificate, options.Tls.OperatorNames)
            : options.Tls.IsEnabled && connection.RemoteIpAddress is not null ? "it presents no certificate"
            : null;
        if (refusal is null)
        {
            return continuation(request, context);
        }

        log.Rejected(context.Peer, Printable.Of(refusal));
        connection.RequestClose();
        throw new RpcException(new Status(StatusCode.PermissionDenied, refusal));
    }
}
