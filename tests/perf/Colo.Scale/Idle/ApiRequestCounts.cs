using System.Globalization;
using System.Text.RegularExpressions;
using Colo.Testing.Kube;

namespace Colo.Scale.Idle;

/// <summary>The requests for volumes and Events that the API server has answered, by verb, resource and status code.</summary>
internal sealed partial class ApiRequestCounts(IReadOnlyDictionary<string, double> counts)
{
    public static async Task<ApiRequestCounts> ReadAsync(ColoCluster cluster) => new(
        Series().Matches(await cluster.Admin.OutputAsync("get", "--raw", "/metrics"))
            .GroupBy(m => $"{m.Groups["verb"]} {m.Groups["resource"]}/{m.Groups["part"]}".TrimEnd('/') + $" ({m.Groups["code"]})")
            .ToDictionary(kind => kind.Key, kind => kind.Sum(m => double.Parse(m.Groups["count"].Value, CultureInfo.InvariantCulture))));

    private IReadOnlyDictionary<string, double> Counts => counts;

    public IEnumerable<(string Kind, double Count)> Since(ApiRequestCounts earlier) => counts
        .Select(now => (Kind: now.Key, Count: now.Value - earlier.Counts.GetValueOrDefault(now.Key)))
        .Where(change => change.Count > 0)
        .OrderBy(change => change.Kind, StringComparer.Ordinal);

    [GeneratedRegex(
        """^apiserver_request_total\{code="(?<code>\d+)".*,resource="(?<resource>replicatedvolumes|events)".*"""
        + """,subresource="(?<part>\w*)",verb="(?<verb>\w+)".*\} (?<count>\S+)$""",
        RegexOptions.Multiline | RegexOptions.ExplicitCapture)]
    private static partial Regex Series();
}
