using System.Globalization;

namespace Colo.VmKeeper;

/// <summary>
/// The time for which QEMU's threads were ready to run, but got no processor. Their use of the processor proves nothing, because a kernel
/// that has stopped may spin or halt.
/// </summary>
internal sealed class CpuWaits(VmDirectory directory)
{
    public const string FileName = "cpu-waits";

    /// <summary>
    /// Runs beside QEMU, because the keeper's container does not see its threads. The file exists before QEMU starts, so QEMU cannot put a
    /// link in its place. The second number of schedstat is the wait in nanoseconds.
    /// </summary>
    public const string Sampler =
        $"""
        : >{FileName}
        while sleep 2 && [ -e /proc/$$ ]; do
          for thread in /proc/$$/task/*; do read -r _ waited _ <$thread/schedstat && echo $thread $waited; done >{FileName}
        done >/dev/null 2>&1 &

        """;

    /// <summary>Enough for a thousand threads.</summary>
    private const int MaxBytes = 64 << 10;

    private Dictionary<string, long> known = new(StringComparer.Ordinal);

    /// <summary>The longest wait of one thread since the last call. Zero if an older keeper has started QEMU.</summary>
    public TimeSpan Take()
    {
        Dictionary<string, long> now = new(StringComparer.Ordinal);
        foreach (string line in QemuProcess.ReadEnd(Path.Combine(directory.Qemu, FileName), MaxBytes).Split('\n'))
        {
            if (line.Split(' ') is [var thread, var text]
                && long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long sum))
            {
                now[thread] = sum;
            }
        }

        // The file is empty for a moment in each round.
        long longest = now.Select(pair => pair.Value - known.GetValueOrDefault(pair.Key, pair.Value)).Append(0).Max();
        known = now.Count > 0 ? now : known;
        return TimeSpan.FromTicks(longest / TimeSpan.NanosecondsPerTick);
    }
}
