namespace Colo.Benchmarks.Load;

/// <summary>The measurements of one load run. For mixed loads the latencies are those of the worse direction.</summary>
internal sealed record LoadResult(
    double Iops,
    double MebibytesPerSecond,
    double MedianMicroseconds,
    double P99Microseconds,
    double MaxMicroseconds,
    long Requests,
    double ServerCpuMicrosecondsPerRequest,
    long ServerFileBytes)
{
    /// <summary>fio leaves the flushes out of the other latencies.</summary>
    public double FlushP99Microseconds { get; init; }
}
