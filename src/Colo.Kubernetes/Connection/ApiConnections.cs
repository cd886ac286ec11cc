using System.Net;
using Microsoft.Extensions.Logging;

namespace Colo.Kubernetes;

/// <summary>
/// Keeps one HTTP/2 connection for new requests, and replaces it if it stops answering. A Service or a proxy then picks an API server
/// again. The former connection keeps its requests. Its watches end when the new one answers, because its server may be cut off from
/// etcd. Thread-safe.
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

    /// <summary>Limits the repeats, so that an overloaded API server does not get each request several times.</summary>
    private const int RepeatBurst = 50;
    private static readonly TimeSpan RepeatInterval = TimeSpan.FromMilliseconds(500);

    private readonly Lock guard = new();
    private readonly TokenBucket replacements = new(ReplacementBurst, ReplacementInterval, time);
    private readonly TokenBucket repeats = new(RepeatBurst, RepeatInterval, time);

    /// <summary>A watch that has ended is collected.</summary>
    private readonly List<(HttpMessageInvoker Connection, WeakReference<HttpResponseMessage> Response)> watches = [];
    private HttpMessageInvoker? current;

    /// <summary>The start of the first repeatable request since the last answer on <see cref="current"/>.</summary>
    private long? waitingSince;
    private TimeSpan latency;

    public ILogger? Log { get; set; }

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

    public bool TryTakeRepeat()
    {
        lock (guard)
        {
            return repeats.TryTake();
        }
    }

    public async Task<HttpResponseMessage> SendOnceAsync(SocketsHttpHandler settings, HttpRequestMessage request, CancellationToken token)
    {
        HttpMessageInvoker used = Choose(settings);
        HttpResponseMessage response = await used.SendAsync(request, token);
        if (request.RequestUri!.Query.Contains("watch=true", StringComparison.Ordinal))
        {
            lock (guard)
            {
                watches.RemoveAll(watch => !watch.Response.TryGetTarget(out _));
                watches.Add((used, new(response)));
            }
        }

        return response;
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
            Array.ForEach(NoteAnswer(used, time.GetElapsedTime(start)), watch => watch.Dispose());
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

    private HttpMessageInvoker Choose(SocketsHttpHandler settings)
    {
        lock (guard)
        {
            if (waitingSince is { } since && time.GetElapsedTime(since) >= Patience * OverdueShare && replacements.TryTake())
            {
                // Disposing the former connection would stop its pings. It closes by itself when it is idle.
                Log?.Reconnecting(time.GetElapsedTime(since).TotalSeconds);
                (current, waitingSince) = (null, null);
            }

            return current ??= Open(settings);
        }
    }

    /// <returns>The watches that must move to the current connection.</returns>
    private HttpResponseMessage[] NoteAnswer(HttpMessageInvoker used, TimeSpan took)
    {
        lock (guard)
        {
            latency += (took - latency) * LatencyWeight;
            if (used != current)
            {
                return [];
            }

            waitingSince = null;
            HttpResponseMessage[] left =
            [
                .. watches.Where(watch => watch.Connection != used)
                    .Select(watch => watch.Response.TryGetTarget(out HttpResponseMessage? open) ? open : null)
                    .OfType<HttpResponseMessage>(),
            ];
            watches.RemoveAll(watch => watch.Connection != used);
            return left;
        }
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
