using System.Diagnostics;
using System.Net.Sockets;
using Microsoft.Extensions.Logging;

namespace Colo.VmKeeper;

/// <param name="SameGoal">Cancelled when the goal changes, because a step may wait for a QEMU that hangs. Never disposed.</param>
internal sealed record AcceptedOrder(VmOrder Order, CancellationTokenSource SameGoal, long At);

/// <summary>Receives the orders of the control plane, and answers each with a report.</summary>
internal sealed class Orders(KeeperOptions options, StoredState stored, ILogger log)
{
    /// <summary>Longest wait of a caller for news. The control plane counts a longer silence as a failure.</summary>
    private static readonly TimeSpan HoldTime = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(5);

    private readonly Lock guard = new();
    private volatile AcceptedOrder latest = new(new(), new(), At: 0);

    public AcceptedOrder Latest => latest;

    public bool IsRecent => Stopwatch.GetElapsedTime(latest.At) <= CallTimeout;

    public async Task ServeAsync(Socket listener, Func<VmOrder, VmReport> report, CancellationToken stop)
    {
        while (true)
        {
            // Outside this pod, only the agent reaches the directory. Each call has a timeout, so the number of calls is small.
            _ = AnswerAsync(await listener.AcceptAsync(stop), report, stop);
        }
    }

    private async Task AnswerAsync(Socket connection, Func<VmOrder, VmReport> report, CancellationToken stop)
    {
        using Socket socket = connection;
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(stop);
        limit.CancelAfter(CallTimeout);
        try
        {
            VmOrder received = await KeeperMessage.ReceiveAsync(socket, VmOrder.Parser, limit.Token);
            if (received.VmUid == options.VmUid && received.Token == options.Token)
            {
                await Accept(received).WaitAsync(HoldTime, limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                await KeeperMessage.SendAsync(socket, report(received), limit.Token);
            }
        }
        catch (Exception e) when (e is IOException or SocketException or OperationCanceledException)
        {
            // The caller repeats its order.
        }
    }

    /// <returns>Completes when the report differs from the one that the caller has seen.</returns>
    private Task Accept(VmOrder received)
    {
        lock (guard)
        {
            if (received.Goal != VmGoal.Unspecified && stored.TryRaiseRevision(received.Revision))
            {
                AcceptedOrder former = latest;
                bool isNew = received.Goal != former.Order.Goal || received.Secondary?.Token != former.Order.Secondary?.Token;
                latest = new(received, isNew ? new() : former.SameGoal, Stopwatch.GetTimestamp());
                if (isNew)
                {
                    log.NewGoal(received.Goal, received.Revision);
                    _ = former.SameGoal.CancelAsync();
                }
            }

            (_, long version, Task changed) = stored.Observe();
            return received.SeenVersion == version ? changed : Task.CompletedTask;
        }
    }
}
