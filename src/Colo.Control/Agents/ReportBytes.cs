using Colo.Contracts;

namespace Colo.Control;

/// <summary>Limits the memory for cached reports. Thread-safe.</summary>
internal sealed class ReportBytes(Func<int> agents)
{
    private const int StringOverheadBytes = 32;
    private const int RangeOverheadBytes = 48;

    private long all;

    public static long Of(VolumeStatus status) =>
        status.CalculateSize() + ReportLimits.StatusOverheadBytes
        + ((status.FormerContents.Count + (3 * status.FormerPeers.Count)) * StringOverheadBytes)
        + (((status.Checksums?.Damaged.Count ?? 0) + (status.SavedBlocks?.Ranges.Count ?? 0)) * RangeOverheadBytes);

    /// <exception cref="InvalidDataException">A limit would be exceeded. The total is unchanged.</exception>
    public void Change(long before, long after)
    {
        if (after > ReportLimits.MaxBytesPerAgent)
        {
            throw new InvalidDataException($"it reports volumes of more than {ReportLimits.MaxBytesPerAgent >> 20} MiB");
        }

        // Above the total limit, reject only agents that exceed their share, so that a few large reports cannot block the other agents.
        if (after > before && Volatile.Read(ref all) + after - before > ReportLimits.MaxBytes
            && after > ReportLimits.MaxBytes / Math.Max(1, agents()))
        {
            throw new InvalidDataException(
                $"all agents report volumes of more than {ReportLimits.MaxBytes >> 20} MiB, and this one more than its share");
        }

        Interlocked.Add(ref all, after - before);
    }
}
