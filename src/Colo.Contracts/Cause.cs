using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography;
using Grpc.Core;

namespace Colo.Contracts;

/// <summary>Says in plain words why a call to another process failed. The texts of .NET and gRPC name classes and settings.</summary>
public static class Cause
{
    /// <returns>A clause in which "it" is the other process, or the message that this process or the product has written.</returns>
    public static string Of(Exception error) => error switch
    {
        RpcException { StatusCode: StatusCode.DeadlineExceeded } => "it does not answer",
        RpcException { Status.DebugException: { } transport } => Of(transport),
        RpcException { StatusCode: StatusCode.Unknown } => "it had an internal error, which its log shows",
        RpcException { StatusCode: StatusCode.Cancelled } => "the call was cancelled",
        RpcException call => call.Status.Detail.Length > 0 ? call.Status.Detail : "it refused the call",
        CertificateRefusedException or SocketException => error.Message,
        AuthenticationException { InnerException: AuthenticationException reason } => Of(reason),
        AuthenticationException handshake => $"the TLS handshake failed{ReasonOf(handshake.Message)}",
        OperationCanceledException or TimeoutException => "timed out",

        // .NET has no error code for an unanswered ping.
        HttpProtocolException when error.Message.Contains("KeepAlivePing", StringComparison.Ordinal) => "it has stopped answering",
        HttpIOException { HttpRequestError: HttpRequestError.InvalidResponse } or
            HttpRequestException { HttpRequestError: HttpRequestError.InvalidResponse } => "it does not answer with valid HTTP",
        HttpIOException or ObjectDisposedException => "the connection was closed",
        IOException { InnerException.InnerException: CryptographicException } => "it rejected the TLS connection or our certificate",
        { InnerException: { } inner } => Of(inner),
        _ => error.Message,
    };

    /// <summary>.NET reports the flags of a rejected certificate only as text.</summary>
    private static string ReasonOf(string message) =>
        message.Contains("NotTimeValid", StringComparison.Ordinal) ? ", because its certificate has expired or is not valid yet"
        : message.Contains("NameMismatch", StringComparison.Ordinal) ? ", because its certificate is for another name"
        : message.Contains("certificate", StringComparison.Ordinal) ? ", because its certificate is not trusted"
        : "";
}
