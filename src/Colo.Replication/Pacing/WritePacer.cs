using System.Diagnostics.CodeAnalysis;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Limits unflushed writes to what the disks can flush quickly. Otherwise the flush after a burst would look like a hung disk.
/// A full window is flushed in the background while the next one fills. A writer that outruns that flush is slowed down in short steps,
/// instead of being stopped until it ends.
/// </summary>
internal sealed class WritePacer(FlushWindow window, Func<Task> flushAsync, OwnedTasks tasks, TimeProvider time)
{
    public const long DefaultWindowBytes = 4 << 20;

    private const int MaxGrowth = 128;

    /// <summary>Many disks serve no request while they flush their cache. This amount takes them tens of milliseconds.</summary>
    private const long MaxWindowBytes = 16 << 20;

    /// <summary>A window that takes this long to fill belongs to no burst.</summary>
    private static readonly TimeSpan IdleTime = TimeSpan.FromSeconds(10);

    /// <summary>The next window approaches this size while a flush is overdue.</summary>
    private const double MaxFill = 1.5;

    /// <summary>Timers are not more exact than this.</summary>
    private static readonly TimeSpan ShortestPause = TimeSpan.FromMilliseconds(1);

    private readonly Lock gate = new();
    private readonly DirtyEstimate admitted = new();
    private long windowBegan = time.GetTimestamp();
    private Task running = Task.CompletedTask;
    private Task pause = Task.CompletedTask;
    private TimeSpan lastFlushTime;
    private volatile bool isNextFlushPartial;

    public WritePacer(long minBytes, TimeSpan targetTime, Func<Task> flushAsync, OwnedTasks tasks, TimeProvider time)
        : this(new(minBytes, Math.Clamp(MaxWindowBytes, minBytes, minBytes * MaxGrowth), targetTime), flushAsync, tasks, time)
    {
    }

    /// <summary>Counts a write that may start. After false, wait for <paramref name="delay"/> and try again.</summary>
    public bool TryAdmit(long offsetBytes, int lengthBytes, [NotNullWhen(false)] out Task? delay)
    {
        lock (gate)
        {
            bool isFlushing = !running.IsCompleted;
            if (isFlushing && DelayDuringFlush() is { IsCompleted: false } pending)
            {
                delay = pending;
                return false;
            }

            if (!isFlushing && window.IsFilledBy(admitted.Total))
            {
                StartFlush(isNextFlushPartial ? default : admitted.Total, time.GetElapsedTime(windowBegan));
                isNextFlushPartial = false;
                admitted.Clear();
                windowBegan = time.GetTimestamp();
            }

            admitted.Add(offsetBytes, lengthBytes);
            delay = null;
            return true;
        }
    }

    public async ValueTask AdmitAsync(BlockRange range)
    {
        while (!TryAdmit(range.Offset, (int)range.Length, out Task? delay))
        {
            await delay;
        }
    }

    /// <summary>A discard may drop unflushed writes. So the next flush does not widen the window, however quick it is.</summary>
    public void NoteDiscard() => isNextFlushPartial = true;

    /// <summary>Call this when a disk is added. The flushes so far say nothing about its speed.</summary>
    public void Reset()
    {
        lock (gate)
        {
            window.Reset();
            isNextFlushPartial = true;
        }
    }

    /// <summary>The next burst starts with a small window again, because other volumes may be using the disks by then.</summary>
    public void ResetIfIdle()
    {
        lock (gate)
        {
            if (time.GetElapsedTime(windowBegan) >= IdleTime)
            {
                window.Reset();
            }
        }
    }

    /// <summary>
    /// Spreads the window over the time that the last flush took. It fills quickly at first, so that a short burst does not wait, and ever
    /// more slowly afterwards.
    /// </summary>
    private Task DelayDuringFlush()
    {
        double fill = window.FillOf(admitted.Total);
        if (fill >= (lastFlushTime > TimeSpan.Zero ? MaxFill : 1))
        {
            return running;
        }

        double share = Math.Min(fill * (MaxFill - 1) / (MaxFill - fill), MaxGrowth);
        TimeSpan early = (lastFlushTime * share) - time.GetElapsedTime(windowBegan);
        return pause = early >= ShortestPause && pause.IsCompleted ? Task.WhenAny(running, Task.Delay(early, time)) : pause;
    }

    private void StartFlush(WriteTotal written, TimeSpan fillTime) => tasks.Own(running = Task.Run(async () =>
    {
        long began = time.GetTimestamp();
        await flushAsync();

        // Most of a window that filled slowly may have been on the disk already, so its quick flush proves nothing.
        TimeSpan took = time.GetElapsedTime(began);
        lock (gate)
        {
            window.Flushed(written, took > fillTime ? took : fillTime);

            // The next flush has as much to write as the new window holds.
            lastFlushTime = written == default ? TimeSpan.Zero : took / Math.Max(window.FillOf(written), 0.5);
        }
    }));
}
