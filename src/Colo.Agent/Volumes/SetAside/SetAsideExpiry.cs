using Colo.Agent.Options;
using Colo.Agent.Pools;

namespace Colo.Agent.Volumes;

/// <summary>Runs <see cref="SetAsideReplicas.Clean"/> on each pool.</summary>
public sealed class SetAsideExpiry(AgentOptions options, IReplicaRegistry replicas, TimeProvider time, ILogger<SetAsideExpiry> log)
    : BackgroundService
{
    private static readonly TimeSpan Interval = TimeSpan.FromMinutes(1);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using PeriodicTimer timer = new(Interval, time);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            foreach ((string name, string pool) in options.Pools)
            {
                try
                {
                    foreach (string deleted in SetAsideReplicas.Clean(pool, time.GetUtcNow(), () => NeedsSpace(name, pool)))
                    {
                        log.SetAsideDeleted(deleted);
                    }
                }
                catch (Exception e) when (e is IOException or UnauthorizedAccessException)
                {
                    // The probe of the pool reports its faults.
                }
            }
        }
    }

    private bool NeedsSpace(string name, string pool)
    {
        DriveInfo drive = new(pool);
        return SetAsideReplicas.NeedsSpace(pool, replicas.ProvisionedBytes(name), drive.AvailableFreeSpace, drive.TotalSize);
    }
}
