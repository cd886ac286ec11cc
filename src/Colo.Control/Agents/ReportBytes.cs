using Colo.Contracts;

namespace Colo.Control;

/// <summary>Limits the memory for cached reports. Thread-safe.</summary>
/// <param name="agents">Their number.</param>
internal sealed class ReportBytes(Func<int> agents)
{
    private const int StringOverheadBytes = 32;

    private long all;

    public static long Of(VolumeStatus status) =>
        status.CalculateSize() + ReportLimits.StatusOverheadBytes + (status.FormerContents.Count * StringOverheadBytes);

    /// <summary>Counts a change of what is kept of one agent.</summary>
    /// <exception cref="InvalidDataException">That is too much. Nothing was counted.</exception>
    public void Change(long before, long after)
    {
        if (after > ReportLimits.MaxBytesPerAgent)
        {
            throw new InvalidDataException($"it reports volumes of more than {ReportLimits.MaxBytesPerAgent >> 20} MiB");
        }

        // Above the limit for all, only an agent with more than its share is refused. So a few that report much cannot silence the others.
        if (after > before && Volatile.Read(ref all) + after - before > ReportLimits.MaxBytes
            && after > ReportLimits.MaxBytes / Math.Max(1, agents()))
        {
            throw new InvalidDataException(
                $"all agents report volumes of more than {ReportLimits.MaxBytes >> 20} MiB, and this one more than its share");
        }

        Interlocked.Add(ref all, after - before);
    }
}
