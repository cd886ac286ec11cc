using System.Net;

namespace Colo.Contracts;

/// <summary>
/// Keeps one HTTP/2 connection for new requests, and replaces it if it stops answering. A Service or a proxy then picks an API server
/// again. The former connection keeps its requests and watches, so a needless replacement breaks nothing. Thread-safe.
/// </summary>
internal sealed class ApiConnections(TimeProvider time) : IDisposable
{
    /// <summary>Far above the usual latency of an API server, and a third of the time after which a node counts as dead.</summary>
    private static readonly TimeSpan LeastPatience = TimeSpan.FromSeconds(1);

    /// <summary>The weight of one request in the average latency.</summary>
    private const double LatencyWeight = 0.125;

    /// <summary>A timer may fire a little early, and the attempt that it starts must find the connection overdue.</summary>
    private const double OverdueShare = 0.9;

    /// <summary>With one dead API server of three, one client in 700 needs more replacements in a row.</summary>
    private const int ReplacementBurst = 6;

    /// <summary>Limits the replacements after the burst, for example while etcd has no quorum.</summary>
    private static readonly TimeSpan ReplacementInterval = TimeSpan.FromSeconds(10);

    /// <summary>A ping is data that the peer's kernel must acknowledge, so <see cref="ApiSockets"/> detects a dead node by it.</summary>
    private static readonly TimeSpan PingDelay = TimeSpan.FromSeconds(1);

    /// <summary>Detects an API server that hangs. A busy one still answers pings.</summary>
    private static readonly TimeSpan PingTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(5);

    private readonly Lock guard = new();
    private HttpMessageInvoker? current;

    /// <summary>The start of the first repeatable request since the last answer on <see cref="current"/>.</summary>
    private long? waitingSince;
    private TimeSpan latency;
    private (double Left, long At) replacements = (ReplacementBurst, time.GetTimestamp());

    public event Action<TimeSpan>? Reconnecting;

    /// <summary>How long a request may stay unanswered. It grows with the latency, so that a slow API server gets no more load.</summary>
    public TimeSpan Patience
    {
        get
        {
            lock (guard)
            {
                return 2 * latency > LeastPatience ? 2 * latency : LeastPatience;
            }
        }
    }

    public HttpMessageInvoker Choose(SocketsHttpHandler settings)
    {
        lock (guard)
        {
            if (waitingSince is { } since && time.GetElapsedTime(since) >= Patience * OverdueShare && TryTakeReplacement())
            {
                // Disposing the former connection would stop its pings. It closes by itself when it is idle.
                Reconnecting?.Invoke(time.GetElapsedTime(since));
                (current, waitingSince) = (null, null);
            }

            return current ??= Open(settings);
        }
    }

    /// <summary>Sends a request whose answer is expected within <see cref="Patience"/>.</summary>
    public async Task<HttpResponseMessage> SendTimedAsync(SocketsHttpHandler settings, HttpRequestMessage request, CancellationToken token)
    {
        long start = time.GetTimestamp();
        HttpMessageInvoker used;
        lock (guard)
        {
            used = Choose(settings);
            waitingSince ??= start;
        }

        HttpResponseMessage response = await used.SendAsync(request, token);

        // An API server that is cut off from etcd still answers, but with errors.
        if (response.StatusCode < HttpStatusCode.InternalServerError)
        {
            lock (guard)
            {
                latency += (time.GetElapsedTime(start) - latency) * LatencyWeight;
                waitingSince = used == current ? null : waitingSince;
            }
        }

        return response;
    }

    public void Dispose()
    {
        lock (guard)
        {
            current?.Dispose();
        }
    }

    private bool TryTakeReplacement()
    {
        double left = Math.Min(ReplacementBurst, replacements.Left + (time.GetElapsedTime(replacements.At) / ReplacementInterval));
        replacements = (left >= 1 ? left - 1 : left, time.GetTimestamp());
        return left >= 1;
    }

    private static HttpMessageInvoker Open(SocketsHttpHandler settings) => new(new SocketsHttpHandler
    {
        SslOptions = settings.SslOptions,
        Proxy = settings.Proxy,
        UseProxy = settings.UseProxy,
        ConnectCallback = (context, token) => ApiSockets.ConnectAsync(context.DnsEndPoint, token),
        ConnectTimeout = ConnectTimeout,
        EnableMultipleHttp2Connections = true,
        KeepAlivePingDelay = PingDelay,
        KeepAlivePingTimeout = PingTimeout,
        KeepAlivePingPolicy = HttpKeepAlivePingPolicy.Always,
    });
}
