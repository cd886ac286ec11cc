using System.Diagnostics;
using Colo.Blocks;

namespace Colo.Nbd.Server;

public enum NbdOperation
{
    Read,
    Write,
    Flush,
    Trim,
    Cache,
    WriteZeroes,
    BlockStatus,
    Checkpoint,
}

/// <summary>Requests includes failed ones, and Bytes does not. TotalTime is the time spent in the device.</summary>
public sealed record NbdOperationSnapshot(long Requests, long Bytes, long Errors, TimeSpan TotalTime, IReadOnlyList<long> LatencyBuckets);

/// <summary>Each connection has its own counters, to avoid contention on the hot path. A snapshot adds them up.</summary>
public sealed class NbdExportMetrics
{
    private readonly Lock gate = new();
    private readonly NbdSessionCounters ended = new();
    private readonly List<NbdSessionCounters> live = [];

    public NbdOperationSnapshot Snapshot(NbdOperation operation)
    {
        Span<long> sum = stackalloc long[NbdSessionCounters.Stride];
        lock (gate)
        {
            ended.AddTo(sum, operation);
            foreach (NbdSessionCounters session in live)
            {
                session.AddTo(sum, operation);
            }
        }

        return NbdSessionCounters.ToSnapshot(sum);
    }

    /// <summary>Adds the counters of a connection. A client in the same process may count its requests in this way too.</summary>
    public NbdSessionCounters Attach()
    {
        NbdSessionCounters counters = new();
        lock (gate)
        {
            live.Add(counters);
        }

        return counters;
    }

    public void Detach(NbdSessionCounters counters)
    {
        lock (gate)
        {
            if (live.Remove(counters))
            {
                ended.Add(counters);
            }
        }
    }
}

/// <summary>The counters of one connection. Thread-safe.</summary>
public sealed class NbdSessionCounters
{
    private const int Buckets = LatencyBuckets.Count;
    private const int Errors = Buckets;
    private const int Bytes = Buckets + 1;
    private const int Ticks = Buckets + 2;
    internal const int Stride = 32; // four cache lines per operation
    private static readonly double MicrosecondsPerTick = 1e6 / Stopwatch.Frequency;

    private readonly long[] cells = new long[Stride * (1 + (int)NbdOperation.Checkpoint)];

    public void Count(NbdOperation operation, long bytes, BlockStatus status, long elapsedTicks)
    {
        int row = (int)operation * Stride;
        Interlocked.Increment(ref cells[row + LatencyBuckets.IndexOf(elapsedTicks * MicrosecondsPerTick)]);
        Interlocked.Add(ref cells[row + Ticks], elapsedTicks);
        if (status == BlockStatus.Ok)
        {
            Interlocked.Add(ref cells[row + Bytes], bytes);
        }
        else
        {
            Interlocked.Increment(ref cells[row + Errors]);
        }
    }

    public void Add(NbdSessionCounters other)
    {
        for (int i = 0; i < cells.Length; i++)
        {
            cells[i] += Interlocked.Read(ref other.cells[i]);
        }
    }

    internal void AddTo(Span<long> row, NbdOperation operation)
    {
        for (int i = 0; i < Stride; i++)
        {
            row[i] += Volatile.Read(ref cells[((int)operation * Stride) + i]);
        }
    }

    internal static NbdOperationSnapshot ToSnapshot(ReadOnlySpan<long> row)
    {
        long[] buckets = row[..Buckets].ToArray();
        TimeSpan total = TimeSpan.FromSeconds((double)row[Ticks] / Stopwatch.Frequency);
        return new(buckets.Sum(), row[Bytes], row[Errors], total, buckets);
    }
}
