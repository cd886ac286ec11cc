using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Hosting;

namespace Colo.Operator.Snapshots;

/// <summary>The leader runs these controllers once the CRD exists. They have their own workers, so no failover waits for them.</summary>
internal sealed class SnapshotControllers(
    SnapshotWatch watch, SnapshotQueues queues, SnapshotCutter cutter, SnapshotWorker worker, TimeProvider time,
    ILogger<SnapshotControllers> log) : ILeaderLoop
{
    /// <summary>A cut may wait 10 seconds for a filesystem, and schedules start many at the same time.</summary>
    private const int Workers = 16;

    public async Task RunAsync(CancellationToken token)
    {
        await watch.Listed.WaitAsync(token);
        await Task.WhenAll(ControlAsync(queues.Cuts, cutter, token), ControlAsync(queues.Volumes, worker, token));
    }

    private Task ControlAsync(WorkQueue queue, IReconciler reconciler, CancellationToken token) =>
        new Controller(queue, reconciler, new() { Name = queue.Name, Workers = Workers }, time, log)
            .RunAsync(CancellationToken.None, token);
}
