using Colo.Contracts;

namespace Colo.Backup.Uploads;

/// <summary>The progress of one attempt. Thread-safe.</summary>
internal sealed class UploadProgress(TimeProvider time)
{
    /// <summary>The rate is that of the last one or two periods.</summary>
    private static readonly TimeSpan RatePeriod = TimeSpan.FromSeconds(30);

    private readonly Lock gate = new();
    private (long Time, long Done) older, newer;
    private long total, done, stored;

    public long StoredBytes => Interlocked.Read(ref stored);

    public long DoneBytes => Interlocked.Read(ref done);

    public void Begin(long totalBytes)
    {
        lock (gate)
        {
            (total, done) = (totalBytes, 0);
            older = newer = (time.GetTimestamp(), 0);
        }
    }

    public void AddDone(int bytes) => Interlocked.Add(ref done, bytes);

    public void AddStored(int bytes) => Interlocked.Add(ref stored, bytes);

    public UploadBackupReply Report()
    {
        lock (gate)
        {
            long now = DoneBytes;
            if (total > 0 && time.GetElapsedTime(newer.Time) >= RatePeriod)
            {
                (older, newer) = (newer, (time.GetTimestamp(), now));
            }

            double rate = (now - older.Done) / Math.Max(time.GetElapsedTime(older.Time).TotalSeconds, 0.001);
            return new()
            {
                DoneBytes = now,
                TotalBytes = total,
                BytesPerSecond = (long)rate,
                RemainingMilliseconds = rate >= 1 ? (long)((total - now) / rate * 1000) : 0,
                StoredBytes = StoredBytes,
            };
        }
    }
}
