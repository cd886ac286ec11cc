using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>Calls <see cref="Replica.SelfCheckAsync"/> on one replica after the other, so that their syncs do not come in bursts.</summary>
public sealed class SelfChecks(AgentOptions options, ReplicaRegistry replicas, PoolProbe pools, ILogger<SelfChecks> log) : BackgroundService
{
    /// <summary>A replica whose files are slower than this does not delay the others.</summary>
    private static readonly TimeSpan LongestTurn = TimeSpan.FromSeconds(1);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        while (true)
        {
            await Task.Delay(options.Limits.SelfCheckInterval, stoppingToken);
            foreach (Replica replica in replicas.Replicas())
            {
                // The probe already reports such a pool. Each further check would only block a thread.
                if (!pools.All.Any(pool => pool.Name == replica.Pool && !pool.IsHealthy))
                {
                    await CheckAsync(replica).WaitAsync(LongestTurn, stoppingToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                    stoppingToken.ThrowIfCancellationRequested();
                }
            }
        }
    }

    private async Task CheckAsync(Replica replica)
    {
        try
        {
            await Task.Run(replica.SelfCheckAsync);
        }
        catch (Exception e)
        {
            // For example, no thread could be started. That must not stop the agent.
            log.SelfCheckSkipped(replica.Uid, e);
        }
    }
}
