using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using Grpc.Net.Client;

namespace Colo.Contracts;

/// <summary>A gRPC server at <c>unix:/path</c> or <c>host:port</c>. Its channel uses no proxy, redirect or compression.</summary>
public sealed record GrpcTarget(string Address)
{
    public const string UnixPrefix = "unix:";

    /// <summary>TLS is off if this is null or the address is a unix socket.</summary>
    public SslClientAuthenticationOptions? Tls { get; init; }

    /// <summary>Finds the server for each connection. The address is then only its name.</summary>
    public Func<CancellationToken, Task<EndPoint>>? Find { get; init; }

    public TimeSpan ConnectTimeout { get; init; } = Timeout.InfiniteTimeSpan;

    /// <summary>Pings detect a node that died without closing its connections. This is also their interval.</summary>
    public TimeSpan PingTimeout { get; init; } = Timeout.InfiniteTimeSpan;

    /// <summary>Null allows any size. The default is that of gRPC.</summary>
    public int? MaxReplyBytes { get; init; } = 4 << 20;

    /// <summary>A call does not wait if the server's limit of streams is reached, but opens another connection.</summary>
    public bool AddsConnections { get; init; }

    public static async ValueTask<Stream> ConnectAsync(EndPoint server, CancellationToken token) =>
        new NetworkStream(await StreamSocket.ConnectAsync(server, token), ownsSocket: true);

    /// <param name="wrap">Adds a handler that sees each request and reply.</param>
    public GrpcChannel OpenChannel(Func<HttpMessageHandler, HttpMessageHandler>? wrap = null)
    {
        bool isUnix = Address.StartsWith(UnixPrefix, StringComparison.Ordinal);
        SocketsHttpHandler handler = new()
        {
            ConnectCallback = isUnix ? (_, token) => ConnectAsync(new UnixDomainSocketEndPoint(Address[UnixPrefix.Length..]), token)
                : Find is null ? null
                : async (_, token) => await ConnectAsync(await Find(token), token),
            ConnectTimeout = ConnectTimeout,
            KeepAlivePingDelay = PingTimeout,
            KeepAlivePingTimeout = PingTimeout,
            EnableMultipleHttp2Connections = AddsConnections,
            SslOptions = Tls ?? new(),
            AllowAutoRedirect = false,
            UseCookies = false,
            UseProxy = false,
        };
        return GrpcChannel.ForAddress(isUnix ? "http://localhost" : $"{(Tls is null ? "http" : "https")}://{Address}", new()
        {
            HttpHandler = wrap?.Invoke(handler) ?? handler,
            CompressionProviders = [],
            DisposeHttpClient = true,
            MaxReceiveMessageSize = MaxReplyBytes,
        });
    }
}
