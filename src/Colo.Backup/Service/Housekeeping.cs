using Colo.Backup.Checks;
using Colo.Backup.Restic;
using Colo.Backup.Restores;
using Colo.Backup.Work;

namespace Colo.Backup.Service;

/// <summary>Frees what callers have abandoned, and returns the memory of ended operations to the system.</summary>
internal sealed class Housekeeping(Jobs jobs, RestoreExports exports, Checker checker, Repositories repositories) : BackgroundService
{
    private static readonly TimeSpan Interval = TimeSpan.FromMinutes(1);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using PeriodicTimer timer = new(Interval);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            jobs.RemoveIdle();
            checker.RemoveIdle();
            repositories.Indexes.RemoveIdle();
            await exports.CloseIdleAsync();

            // An idle process allocates nothing, so no collection would ever start.
            GC.Collect(GC.MaxGeneration, GCCollectionMode.Aggressive, blocking: true, compacting: true);
        }
    }
}
