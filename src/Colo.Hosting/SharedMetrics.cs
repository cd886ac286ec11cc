using Colo.Contracts;
using Microsoft.AspNetCore.Http;
using Prometheus;

namespace Colo.Hosting;

/// <summary>Serves /metrics from a short-lived cache, because the endpoint is unauthenticated and collecting costs CPU time.</summary>
public sealed class SharedMetrics(CollectorRegistry registry, TimeProvider time)
{
    /// <summary>A result is cached for this multiple of its collection time, which limits collecting to a tenth of a core.</summary>
    private const int Share = 10;

    private readonly SemaphoreSlim one = new(1, 1);
    private byte[]? text;
    private long collectedAt;
    private TimeSpan took;

    /// <summary>Changes the text of each response.</summary>
    public Func<byte[], byte[]> Filter { get; init; } = all => all;

    public async Task WriteAsync(HttpContext context)
    {
        byte[] latest = Filter(await ReadAsync(context.RequestAborted));
        context.Response.ContentType = "text/plain; version=0.0.4; charset=utf-8";
        context.Response.ContentLength = latest.Length;
        await context.Response.Body.WriteAsync(latest, context.RequestAborted);
    }

    private async Task<byte[]> ReadAsync(CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(one, token);
        if (text is null || time.GetElapsedTime(collectedAt) >= took * Share)
        {
            long start = time.GetTimestamp();
            using MemoryStream all = new();

            // Other requests share the result, so this request's token must not cancel it.
            await registry.CollectAndExportAsTextAsync(all, CancellationToken.None);
            (text, collectedAt, took) = (all.ToArray(), time.GetTimestamp(), time.GetElapsedTime(start));
        }

        return text;
    }
}
