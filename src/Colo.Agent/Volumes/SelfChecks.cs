using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>Calls <see cref="Replica.SelfCheckAsync"/> on one replica after the other, so that their syncs do not come in bursts.</summary>
public sealed class SelfChecks(AgentOptions options, ReplicaRegistry replicas, PoolProbe pools, ILogger<SelfChecks> log) : BackgroundService
{
    /// <summary>A replica whose files are slower than this does not delay the others.</summary>
    private static readonly TimeSpan LongestTurn = TimeSpan.FromSeconds(1);

    /// <summary>A rewrite takes several syncs. On a node with more replicas, they take turns.</summary>
    private const int RewritesPerRound = 10;

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        for (long round = 0; ; round++)
        {
            await Task.Delay(options.Limits.SelfCheckInterval, stoppingToken);
            Replica[] all = [.. replicas.Replicas().OrderBy(replica => replica.Uid, StringComparer.Ordinal)];
            foreach ((int index, Replica replica) in all.Index())
            {
                // The probe already reports such a pool. Each further check would only block a thread.
                if (!pools.All.Any(pool => pool.Name == replica.Pool && !pool.IsHealthy))
                {
                    await CheckAsync(replica, HasTurn(index, all.Length, round)).WaitAsync(LongestTurn, stoppingToken)
                        .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                    stoppingToken.ThrowIfCancellationRequested();
                }
            }
        }
    }

    internal static bool HasTurn(int index, int count, long round) =>
        index / RewritesPerRound == round % ((count + RewritesPerRound - 1) / RewritesPerRound);

    private async Task CheckAsync(Replica replica, bool rewrites)
    {
        try
        {
            await Task.Run(() => replica.SelfCheckAsync(rewrites));
        }
        catch (Exception e)
        {
            // For example, no thread could be started. That must not stop the agent.
            log.SelfCheckSkipped(replica.Uid, e);
        }
    }
}
