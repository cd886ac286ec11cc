using Colo.Kubernetes;
using Colo.Operator.Hosting;

namespace Colo.Operator.Csi.Volumes;

/// <summary>The leader runs these controllers if the CSI driver is enabled.</summary>
internal sealed class StorageControllers(
    StorageWatch watch, Provisioner provisioner, Resizer resizer, ClassPublisher classes, TimeProvider time,
    ILogger<StorageControllers> log) : ILeaderLoop
{
    public Task RunAsync(CancellationToken token) => Together.RunAsync(token, watch.RunAsync, ReconcileAsync);

    private async Task ReconcileAsync(CancellationToken token)
    {
        await watch.Synced.WaitAsync(token);
        await Task.WhenAll(
            ControlAsync(watch.Volumes, provisioner, token),
            ControlAsync(watch.GrowingClaims, resizer, token),
            ControlAsync(watch.Classes, classes, token));
    }

    private Task ControlAsync(WorkQueue queue, IReconciler reconciler, CancellationToken token) =>
        new Controller(queue, reconciler, new ControllerOptions { Name = queue.Name }, time, log).RunAsync(CancellationToken.None, token);
}
