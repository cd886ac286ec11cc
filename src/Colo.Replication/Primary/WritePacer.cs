using System.Diagnostics.CodeAnalysis;

namespace Colo.Replication;

/// <summary>
/// Limits a guest's unflushed writes to what the disks can flush quickly. Otherwise the flush after a burst would look like a hung disk.
/// A full window is flushed in the background while the guest fills the next one. Writes wait only if that one is full too.
/// </summary>
internal sealed class WritePacer(long minBytes, TimeSpan targetTime, Func<Task> flushAsync, OwnedTasks tasks, TimeProvider time)
{
    /// <summary>With the default minimum, a window can reach 512 MiB. The fixed cost of a flush is then small on any disk.</summary>
    private const int MaxGrowth = 128;

    private readonly Lock gate = new();
    private readonly FlushWindow window = new(minBytes, minBytes * MaxGrowth, targetTime);
    private readonly DirtyEstimate admitted = new();
    private long windowBegan = time.GetTimestamp();
    private Task running = Task.CompletedTask;

    /// <summary>Counts a write that may start. After false, wait for <paramref name="flush"/> and try again.</summary>
    public bool TryAdmit(long offsetBytes, int lengthBytes, [NotNullWhen(false)] out Task? flush)
    {
        lock (gate)
        {
            if (window.IsFilledBy(admitted.Total))
            {
                if (!running.IsCompleted)
                {
                    flush = running;
                    return false;
                }

                StartFlush(admitted.Total, time.GetElapsedTime(windowBegan));
                admitted.Clear();
                windowBegan = time.GetTimestamp();
            }

            admitted.Add(offsetBytes, lengthBytes);
            flush = null;
            return true;
        }
    }

    /// <summary>The next burst starts with a small window again, because other volumes may be using the disks by then.</summary>
    public void ResetIfIdleFor(TimeSpan idle)
    {
        lock (gate)
        {
            if (time.GetElapsedTime(windowBegan) >= idle)
            {
                window.Reset();
            }
        }
    }

    private void StartFlush(WriteTotal written, TimeSpan fillTime) => tasks.Own(running = Task.Run(async () =>
    {
        long began = time.GetTimestamp();
        await flushAsync();

        // Most of a window that filled slowly may have been on the disk already, so its quick flush proves nothing.
        TimeSpan took = new(Math.Max(time.GetElapsedTime(began).Ticks, fillTime.Ticks));
        lock (gate)
        {
            window.Flushed(written, took);
        }
    }));
}
