using System.Globalization;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Installation.Cluster;

/// <summary>Counts the running agents. Without an operator, their Leases are the only evidence.</summary>
internal static class AgentLeases
{
    /// <summary>An agent renews its Lease three times in this time.</summary>
    private static readonly TimeSpan Duration = TimeSpan.FromSeconds(3);

    private static readonly ListOptions OfAgents =
        new() { LabelSelector = "app.kubernetes.io/name=colo-operator,app.kubernetes.io/component=agent" };

    public static async Task<string> DescribeAsync(ClusterConnection cluster, CancellationToken token)
    {
        const string unknown = "It is unknown whether the agents run.";
        if (await OwnLeases.TryListAsync(cluster, OfAgents, token) is not { } leases)
        {
            return unknown;
        }

        int running = leases.Count(l => (DateTime.UtcNow - l.Value.Spec?.RenewTime?.ToUniversalTime())?.Duration() < Duration);
        if (running < leases.Count)
        {
            // The clocks may differ, so a second read decides.
            HashSet<string> versions = new(leases.Select(l => l.ResourceVersion), StringComparer.Ordinal);
            await Task.Delay(Duration, token);
            IReadOnlyList<Resource<V1Lease>>? later = await OwnLeases.TryListAsync(cluster, OfAgents, token);
            if (later is null)
            {
                return unknown;
            }

            (running, leases) = (later.Count(l => !versions.Contains(l.ResourceVersion)), later);
        }

        return running == 0
            ? "No agent runs, so no volume is served."
            : string.Create(CultureInfo.InvariantCulture, $"{running} of {leases.Count} agents run, but no volume fails over.");
    }
}
