using System.Net;
using Colo.Contracts;
using Colo.Hosting;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;

namespace Colo.Agent.Listeners;

public static class ListenerLimits
{
    /// <summary>Enough for the operators (leader, standby, their successors), coloctl and probes.</summary>
    public const int GrpcConnections = 256;

    /// <summary>Enough for Prometheus and the kubelet's probes.</summary>
    public const int MetricsConnections = 64;

    /// <summary>Connections without an operator's certificate. New ones evict idle ones, so an operator is never locked out.</summary>
    public const int Handshakes = 64;

    /// <summary>
    /// Per client IP. An operator opens another connection for every <see cref="StreamsPerConnection"/> concurrent calls.
    /// </summary>
    public const int ConnectionsPerAddress = 32;

    public const int StreamsPerConnection = 100;

    /// <summary>The largest request, Prepare, has a handful of names, each of at most 253 characters.</summary>
    public const int MaxMessageBytes = 64 << 10;

    /// <summary>Larger than <see cref="MaxMessageBytes"/>, so that gRPC rejects a large message first, with its own error.</summary>
    public const int MaxBodyBytes = 1 << 20;

    /// <summary>A slower peer is hostile or dead.</summary>
    public static readonly TimeSpan RequestHeaders = TimeSpan.FromSeconds(10);

    /// <summary>Idle connections are closed after this time. An open Watch is not idle. Prometheus and coloctl reconnect.</summary>
    public static readonly TimeSpan Idle = TimeSpan.FromSeconds(15);

    /// <summary>Pings detect dead peers, so that their Watch streams are closed.</summary>
    public static readonly TimeSpan PingInterval = TimeSpan.FromSeconds(10);
    public static readonly TimeSpan PingAnswer = TimeSpan.FromSeconds(10);

    public static void Apply(KestrelServerLimits limits)
    {
        limits.MaxRequestBodySize = MaxBodyBytes;
        limits.RequestHeadersTimeout = RequestHeaders;
        limits.KeepAliveTimeout = Idle;
        limits.Http2.MaxStreamsPerConnection = StreamsPerConnection;
        limits.Http2.KeepAlivePingDelay = PingInterval;
        limits.Http2.KeepAlivePingTimeout = PingAnswer;
    }

    /// <summary>Closes connections above the limit. With TLS only operators count, and other peers stay replaceable.</summary>
    /// <param name="handshakes">Null without TLS.</param>
    public static void LimitConnections(
        this ListenOptions listen, ReplaceableConnections? handshakes, ListenerRefusals refusals, PeerNames peers)
    {
        ConnectionCounts counts = new(GrpcConnections, ConnectionsPerAddress);
        listen.Use(next => async connection =>
        {
            if (handshakes is not null && !peers.IsOperator(connection.Features.Get<ITlsConnectionFeature>()?.ClientCertificate))
            {
                await next(connection);
                return;
            }

            handshakes?.Leave(connection);
            IPAddress? address = (connection.RemoteEndPoint as IPEndPoint)?.Address;
            if (!counts.TryEnter(address))
            {
                refusals.Close(listen, connection);
                return;
            }

            try
            {
                await next(connection);
            }
            finally
            {
                counts.Leave(address);
            }
        });
    }
}
