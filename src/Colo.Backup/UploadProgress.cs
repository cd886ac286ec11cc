using Colo.Contracts;

namespace Colo.Backup;

/// <summary>The progress of one attempt of an upload or a check. Thread-safe.</summary>
internal sealed class UploadProgress(TimeProvider time)
{
    /// <summary>The rate is that of the last one or two periods.</summary>
    private static readonly TimeSpan RatePeriod = TimeSpan.FromSeconds(30);

    private readonly Lock gate = new();
    private (long Time, long Done) older, newer;
    private long begunAt, total, done, stored;

    public long StoredBytes => Interlocked.Read(ref stored);

    public long DoneBytes => Interlocked.Read(ref done);

    public void Begin(long totalBytes)
    {
        lock (gate)
        {
            (begunAt, total, done) = (time.GetTimestamp(), totalBytes, 0);
            older = newer = (begunAt, 0);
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
            TimeSpan? remaining = Estimate.Remaining(total - now, rate, time.GetElapsedTime(begunAt).TotalSeconds);
            return new()
            {
                DoneBytes = now,
                TotalBytes = total,
                BytesPerSecond = (long)rate,
                RemainingMilliseconds = (long)(remaining?.TotalMilliseconds ?? 0),
                StoredBytes = StoredBytes,
            };
        }
    }
}
