using System.Diagnostics;

namespace Colo.VmKeeper;

/// <summary>Measures for how long a counter of QEMU has stood still. A change of the instance's state counts as progress.</summary>
internal sealed class Progress(StoredState stored)
{
    /// <summary>The copy of the memory may pause while the secondary allocates its second copy.</summary>
    public static readonly TimeSpan CopyTimeout = TimeSpan.FromSeconds(30);

    public static readonly string CopyStall = $"the copy of the memory has made no progress for {CopyTimeout.TotalSeconds} s";

    private (long Count, long At) last;

    public TimeSpan Stall => Stopwatch.GetElapsedTime(Math.Max(last.At, stored.EnteredAt));

    /// <returns>True if the counter has changed.</returns>
    public bool Note(long count)
    {
        bool hasChanged = count != last.Count;
        last = hasChanged ? (count, Stopwatch.GetTimestamp()) : last;
        return hasChanged;
    }

    /// <exception cref="IOException">The copy has stalled.</exception>
    public void RequireCopied(long bytes)
    {
        if (!Note(bytes) && Stall > CopyTimeout)
        {
            throw new IOException(CopyStall);
        }
    }
}
