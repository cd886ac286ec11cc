using Colo.Agent.Cluster;
using Colo.Agent.Csi;
using Colo.Agent.Pools;
using Colo.Agent.Volumes;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace Colo.Agent.Hosting;

/// <summary>A faulted volume or an unreachable API server does not make the agent unready.</summary>
/// <remarks>"Degraded" also counts as ready. The operator replaces the node's keeper only while the answer is "Healthy".</remarks>
internal sealed class AgentHealth(PoolProbe pools, ReplicaRegistry volumes, NodeLease lease, StagedVolumes? staged = null) : IHealthCheck
{
    public async Task<HealthCheckResult> CheckHealthAsync(HealthCheckContext context, CancellationToken cancellationToken = default)
    {
        string[] faults = [.. pools.All.Where(p => !p.IsHealthy).Select(p => $"pool {p.Name}: {p.Message}")];
        return faults.Length > 0 ? HealthCheckResult.Unhealthy(string.Join("; ", faults))
            : !pools.IsHealthy ? HealthCheckResult.Unhealthy("pools are not probed yet")
            : lease.State == NodeLeaseState.HeldByAnother ? HealthCheckResult.Unhealthy("another live agent has this node's name")
            : !volumes.IsAdopted ? HealthCheckResult.Unhealthy("volumes are being adopted")
            : staged is not null && await staged.NeedsKeeperAsync() ? HealthCheckResult.Degraded("the keeper must not be replaced now")
            : HealthCheckResult.Healthy();
    }
}
