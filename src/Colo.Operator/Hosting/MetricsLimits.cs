using Colo.Contracts;
using Colo.Hosting;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Server.Kestrel.Core;

namespace Colo.Operator.Hosting;

internal static class MetricsLimits
{
    /// <summary>Enough for two Prometheus servers and the kubelet's probes.</summary>
    private const int Connections = 64;

    /// <summary>From a request's first byte to the end of its headers. A scraper sends them at once.</summary>
    private static readonly TimeSpan RequestHeaders = TimeSpan.FromSeconds(5);

    /// <summary>Short, because idle connections count toward the limit. The kubelet and Prometheus reconnect.</summary>
    private static readonly TimeSpan Idle = TimeSpan.FromSeconds(15);

    public static void Apply(KestrelServerLimits limits)
    {
        limits.MaxRequestBodySize = 0;
        limits.RequestHeadersTimeout = RequestHeaders;
        limits.KeepAliveTimeout = Idle;
    }

    /// <summary>Idle connections must not lock out the kubelet, which would restart the operator.</summary>
    public static void ReplaceConnections(this ListenOptions listen) => new ReplaceableConnections(Connections)
        .Limit(listen, connection => connection.Abort(new ConnectionAbortedException("too many connections")));
}
