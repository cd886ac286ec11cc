using System.Globalization;

namespace Colo.VmKeeper;

/// <summary>Reads how long QEMU has used a processor, and how long its threads have waited for one.</summary>
internal sealed class CpuTimes(VmDirectory directory)
{
    public const string FileName = "cpu-waits";

    /// <summary>
    /// Runs beside QEMU, because the keeper's container does not see its threads. The file exists before QEMU starts, so QEMU cannot put a
    /// link in its place. The second number of schedstat is the wait in nanoseconds. The last line has the node's uptime, and
    /// QEMU's time in user and kernel mode, in hundredths of a second.
    /// </summary>
    public const string Sampler =
        $"""
        : >{FileName}
        while sleep 2 && [ -e /proc/$$ ]; do
          exec >{FileName}
          for thread in /proc/$$/task/*; do read -r _ waited _ <$thread/schedstat && echo $thread $waited; done
          read -r uptime _ </proc/uptime && read -r _ _ _ _ _ _ _ _ _ _ _ _ _ user kernel _ </proc/$$/stat && echo $uptime $user $kernel
        done >/dev/null 2>&1 &

        """;

    /// <summary>Enough for a thousand threads.</summary>
    private const int MaxBytes = 64 << 10;

    private Dictionary<string, long> known = new(StringComparer.Ordinal);
    private (double Uptime, double Used)? last;

    /// <summary>The mean number of busy processors between the last two samples. Null if an older keeper has started QEMU.</summary>
    public double? Processors { get; private set; }

    public void UpdateProcessors()
    {
        if (Lines() is [.., var line, ""]
            && line.Split(' ').Select(NumberIn).ToArray() is [>= 0 and var uptime, >= 0 and var user, >= 0 and var kernel]
            && uptime != last?.Uptime)
        {
            double used = (user + kernel) / 100;
            Processors = last is { } before ? Math.Max(0, (used - before.Used) / (uptime - before.Uptime)) : null;
            last = (uptime, used);
        }

        static double NumberIn(string text) =>
            decimal.TryParse(text, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out decimal number) ? (double)number : -1;
    }

    /// <summary>
    /// The longest wait of one thread since the last call. A hang shows only in this, because a kernel that has stopped may spin or halt.
    /// Zero if an older keeper has started QEMU.
    /// </summary>
    public TimeSpan TakeWait()
    {
        Dictionary<string, long> now = new(StringComparer.Ordinal);
        foreach (string line in Lines())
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

    private string[] Lines() => QemuProcess.ReadEnd(Path.Combine(directory.Qemu, FileName), MaxBytes).Split('\n');
}
