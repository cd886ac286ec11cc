using System.Net;
using System.Text.RegularExpressions;
using Colo.Stacked.Cluster;

namespace Colo.Stacked.Logs;

/// <summary>A connection to the `kubernetes` Service, as conntrack prints it.</summary>
/// <param name="Port">The source port.</param>
/// <param name="Target">The API server or relay that the Service has chosen.</param>
/// <param name="IsOperators">False for the agent's.</param>
/// <param name="Time">Only an event has a time.</param>
internal sealed partial record TrackedConnection(int Port, IPEndPoint Target, bool IsOperators, DateTime? Time)
{
    public static TrackedConnection? Parse(string line) => Line().Match(line) is { Success: true, Groups: var groups }
        ? new(
            int.Parse(groups["port"].Value),
            IPEndPoint.Parse($"{groups["address"]}:{groups["target"]}"),
            line.Contains($" mark={KubeProxy.OperatorMark}", StringComparison.Ordinal),
            groups["time"].Success ? DateTime.UnixEpoch.AddSeconds(double.Parse(groups["time"].Value)) : null)
        : null;

    [GeneratedRegex(
        @"^(\[(?<time>[\d.]+) *\])?.*? sport=(?<port>\d+) .* src=(?<address>[\d.]+) .* sport=(?<target>\d+) ",
        RegexOptions.ExplicitCapture,
        1000)]
    private static partial Regex Line();
}
