using Colo.Contracts;
using Microsoft.Extensions.Logging;

namespace Colo.Kubernetes;

/// <summary>Runs controllers side by side. Each has its own queue and workers, so none waits for another or fails with it.</summary>
/// <param name="gate">Awaited before each reconcile, outside its timeout. Watches keep running while it blocks.</param>
public sealed class ControllerHost(Func<CancellationToken, Task> gate, TimeProvider time, ILogger log)
{
    private static readonly Backoff RestartDelays = new(TimeSpan.FromMilliseconds(200), TimeSpan.FromSeconds(30));

    /// <summary>Runs until it is cancelled, or until a controller has finished after <paramref name="stop"/>.</summary>
    /// <param name="stop">Affects only a controller with <see cref="ControllerDefinition.FinishesOnStop"/>.</param>
    /// <exception cref="OutOfMemoryException">The only failure of a controller that ends the others.</exception>
    public Task RunAsync(IEnumerable<ControllerDefinition> controllers, CancellationToken stop, CancellationToken token) =>
        Together.RunAsync(token, [end => Task.Delay(Timeout.Infinite, end), .. controllers.Select(c => LoopOf(c, stop))]);

    private Func<CancellationToken, Task> LoopOf(ControllerDefinition controller, CancellationToken stop) => async token =>
    {
        using WorkQueue? created = controller.Queue is null ? new(controller.Name, controller.Retries, time) : null;
        WorkQueue queue = controller.Queue ?? created!;
        CancellationToken ownStop = controller.FinishesOnStop ? stop : CancellationToken.None;
        await Together.RunAsync(
            token,
            [
                Restarting(controller.Name, end => WorkAsync(controller, queue, ownStop, end)),
                .. controller.Watches.Select(watch => Restarting(controller.Name, end => WatchAsync(watch, queue, end))),
            ]);
    };

    private async Task WorkAsync(ControllerDefinition controller, WorkQueue queue, CancellationToken stop, CancellationToken token)
    {
        await controller.Synced.WaitAsync(token);
        ControllerOptions options = new() { Name = controller.Name, Workers = controller.Workers, Gate = gate };
        await new Controller(queue, controller.Reconciler, options, time, log).RunAsync(stop, token);
    }

    private static async Task WatchAsync(KeySource watch, WorkQueue queue, CancellationToken token)
    {
        // A watch is feature code. If it blocks its thread or ignores the token, the host still starts and ends.
        await Task.Run(() => watch(queue, token), token).WaitAsync(token);
        token.ThrowIfCancellationRequested();
        throw new InvalidOperationException("a watch ended before it was cancelled");
    }

    private Func<CancellationToken, Task> Restarting(string controller, Func<CancellationToken, Task> part) => async token =>
    {
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                await part(token);
                return;
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                token.ThrowIfCancellationRequested();
                Controller.CountError(controller);
                log.ControllerFailed(e, controller);
            }

            await Task.Delay(RestartDelays.WithJitter(attempt), time, token);
        }
    };
}
