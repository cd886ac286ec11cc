using System.Globalization;

namespace Colo.Linux;

public static class BootId
{
    public static string Current { get; } = File.ReadAllText("/proc/sys/kernel/random/boot_id").Trim();

    /// <summary>The boot time (btime in proc_stat(5)). It moves if the clock is set. Tests set it to simulate a reboot.</summary>
    public static DateTimeOffset Began { get; internal set; } = ReadBegan();

    private static DateTimeOffset ReadBegan()
    {
        const string name = "btime ";
        string? line = File.ReadLines("/proc/stat").FirstOrDefault(l => l.StartsWith(name, StringComparison.Ordinal));
        return line is not null && long.TryParse(line.AsSpan(name.Length), CultureInfo.InvariantCulture, out long seconds)
            ? DateTimeOffset.FromUnixTimeSeconds(seconds)
            : DateTimeOffset.MaxValue;
    }
}
