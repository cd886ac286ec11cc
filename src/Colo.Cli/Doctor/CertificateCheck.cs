using System.Collections.Concurrent;
using System.Globalization;
using Colo.Cli.Installation.Cluster;
using Colo.Contracts;
using k8s.Models;

namespace Colo.Cli.Doctor;

/// <summary>Takes the expiry of a certificate from its pod's metrics, so that no Secret is read.</summary>
internal static class CertificateCheck
{
    private const int ParallelPods = 16;

    /// <param name="owner">The pod's component.</param>
    public static Finding ExpiryIn(string owner, Reading<string> metrics)
    {
        string? sample = metrics.Value.Split('\n')
            .FirstOrDefault(line => line.StartsWith("colo_certificate_expiry_timestamp_seconds", StringComparison.Ordinal));
        return double.TryParse(sample?.Split(' ')[^1], CultureInfo.InvariantCulture, out double seconds) && seconds > 0
            ? AgentChecks.Expiry($"The {owner}'s certificate", DateTime.UnixEpoch.AddSeconds(seconds), DateTime.UtcNow)
            : throw new NotCheckedException($"The {owner} does not report when its certificate expires.", "Upgrade the chart.");
    }

    /// <summary>Asks each ready operator and agent that uses TLS.</summary>
    public static async Task<Finding[]> OfAllPodsAsync(ClusterConnection cluster, CancellationToken token)
    {
        Reading<V1Pod[]> pods = await Reading.OfAsync(() => ListAsync(cluster, token), token);
        ConcurrentBag<Finding> found = [.. Checks.Run("", () => pods.Value.Length > 0 ? [] : [Finding.Ok("no ready pod uses TLS")])];
        await Parallel.ForEachAsync(pods.OrNull ?? [], new ParallelOptions { MaxDegreeOfParallelism = ParallelPods }, async (pod, _) =>
        {
            Reading<string> metrics = await Reading.OfAsync(() => new PodAccess(cluster).MetricsAsync(pod, token), token);
            Finding one = Checks.Run("", () => [ExpiryIn(pod.GetLabel(Workloads.ComponentLabel), metrics)]).Single();
            found.Add(one.Result == CheckResult.Ok ? one : one with { Node = pod.Node() });
        });
        return [.. found.Distinct().OrderBy(finding => finding.Node, StringComparer.Ordinal)];
    }

    private static async Task<V1Pod[]> ListAsync(ClusterConnection cluster, CancellationToken token) =>
    [
        .. (await new PodAccess(cluster).ListAsync("operator,agent", node: null, token))
            .Where(pod => pod.IsReady() && pod.Spec.Flag("--tls-certificate-file").Concat(pod.Spec.Flag("--tls-directory")).Any()),
    ];
}
