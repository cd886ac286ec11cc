using System.Globalization;
using System.Text.RegularExpressions;
using Colo.Testing;

namespace Colo.Scale;

/// <summary>The operator's resource usage and activity since its start.</summary>
/// <param name="CpuSeconds">User and system time of the process.</param>
/// <param name="ApiCalls">Requests to the API server, by the operator's own count.</param>
internal sealed partial record OperatorUsage(double CpuSeconds, long ResidentBytes, double ApiCalls)
{
    /// <summary>USER_HZ, the unit of /proc/PID/stat on every Linux of today.</summary>
    private const double TicksPerSecond = 100;

    public static async Task<OperatorUsage> ReadAsync(OperatorProcess process)
    {
        if (process.HasExited)
        {
            throw new InvalidOperationException("the operator has exited:\n" + process.LogTail);
        }

        string[] stat = (await File.ReadAllTextAsync($"/proc/{process.Pid}/stat")).Split(") ")[^1].Split(' ');
        double cpu =
            (double.Parse(stat[11], CultureInfo.InvariantCulture) + double.Parse(stat[12], CultureInfo.InvariantCulture)) / TicksPerSecond;
        string resident = (await File.ReadAllLinesAsync($"/proc/{process.Pid}/status"))
            .Single(l => l.StartsWith("VmRSS:", StringComparison.Ordinal));
        string text = await process.GetAsync("/metrics");
        double calls = RequestCounters().Matches(text).Sum(m => double.Parse(m.Groups["count"].ValueSpan, CultureInfo.InvariantCulture));
        return new OperatorUsage(cpu, long.Parse(Digits().Match(resident).ValueSpan, CultureInfo.InvariantCulture) << 10, calls);
    }

    [GeneratedRegex(@"^rest_client_requests_total\{[^}]*\} (?<count>\S+)$", RegexOptions.Multiline | RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex RequestCounters();

    [GeneratedRegex(@"\d+", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Digits();
}
