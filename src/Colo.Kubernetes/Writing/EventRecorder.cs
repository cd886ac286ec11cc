using System.Threading.Channels;
using k8s;
using k8s.Models;
using Microsoft.Extensions.Logging;

namespace Colo.Kubernetes;

/// <summary>
/// Writes core/v1 Events. A repetition increases the count of the existing Event. Events over the rate limit are only counted. <see
/// cref="Record"/> never blocks or throws, so an Event cannot fail a reconcile.
/// </summary>
public sealed class EventRecorder(IKubernetes client, EventRecorderOptions options, TimeProvider time, ILogger log)
{
    private static readonly TimeSpan FlushTime = TimeSpan.FromSeconds(3);

    private readonly Channel<EventKey> queue = Channel.CreateBounded<EventKey>(
        new BoundedChannelOptions(options.QueueLength) { FullMode = BoundedChannelFullMode.DropOldest, SingleReader = true });

    private readonly EventSeries series = new(options, time);
    private readonly EventSender sender = new(client, options, time);

    public void Record(V1ObjectReference about, EventType type, string reason, string message)
    {
        if (string.IsNullOrEmpty(about?.Name) || string.IsNullOrEmpty(reason))
        {
            log.EventNotSent(reason ?? string.Empty, default, "it names no object or has no reason");
            return;
        }

        queue.Writer.TryWrite(EventKey.Of(about, type, reason, message ?? string.Empty, time.GetUtcNow()));
    }

    /// <summary>Sends Events until cancelled, then flushes the queue for at most <see cref="FlushTime"/>.</summary>
    public async Task RunAsync(CancellationToken token)
    {
        using CancellationTokenSource limit = new(Timeout.InfiniteTimeSpan, time);
        await using CancellationTokenRegistration ending = token.UnsafeRegister(_ => limit.CancelAfter(FlushTime), null);
        try
        {
            while (await queue.Reader.WaitToReadAsync(token))
            {
                await SendAllAsync(limit.Token);
            }
        }
        catch (OperationCanceledException) when (!limit.IsCancellationRequested)
        {
            await SendAllAsync(limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        catch (OperationCanceledException)
        {
            // The flush timed out. The remaining Events are dropped.
        }
    }

    private async Task SendAllAsync(CancellationToken token)
    {
        while (!token.IsCancellationRequested && queue.Reader.TryRead(out EventKey? key))
        {
            SeenEvent seen = series.Count(key);
            if (!series.MaySend(key))
            {
                log.EventHeldBack(key.Reason, key.About);
                continue;
            }

            try
            {
                await sender.SendAsync(key, seen, token);
            }
            catch (Exception e) when (e is not (OutOfMemoryException or OperationCanceledException))
            {
                log.EventNotSent(key.Reason, key.About, e.Message);
            }
        }
    }
}
