using Colo.Operator.Cluster;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace Colo.Operator.Hosting;

internal sealed class OperatorHealth(ClusterWatch cluster, LeaderElection election) : IHealthCheck
{
    public Task<HealthCheckResult> CheckHealthAsync(HealthCheckContext context, CancellationToken cancellationToken = default) =>
        Task.FromResult(cluster.Heard.IsCompletedSuccessfully
            ? HealthCheckResult.Healthy(election.IsLeader ? "leads" : "stands by")
            : HealthCheckResult.Unhealthy("the caches have not synced yet"));
}
