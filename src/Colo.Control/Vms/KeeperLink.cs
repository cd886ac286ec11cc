using System.Net;
using Colo.Contracts;
using Grpc.Core;

namespace Colo.Control;

/// <summary>Repeats the latest order to one keeper in the background, so that a dead node does not delay a reconcile.</summary>
internal sealed class KeeperLink : IAsyncDisposable
{
    /// <summary>A keeper answers within a quarter of a second.</summary>
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(1.5);
    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(100);

    /// <summary>Each answer with news causes a reconcile, and a faulty node may have news all the time.</summary>
    private static readonly TimeSpan ShortestCallInterval = TimeSpan.FromMilliseconds(50);

    /// <summary>Two IPv6 addresses, a key and nine ports take less than 220 bytes.</summary>
    private const int MaxEndpointBytes = 256;

    private readonly string node;
    private readonly TimeProvider time;
    private readonly Action changed;
    private readonly Lock guard = new();
    private readonly Task running;
    private IAgents agents;
    private VmOrder? order;
    private CancellationTokenSource replaced = new(); // never disposed: it holds no timer
    private VmReport? report;
    private long? silentSince;
    private long? agentSilentSince;
    private long failedAt;

    public KeeperLink(IAgents agents, string node, VmOrder first, TimeProvider time, Action changed)
    {
        (this.agents, this.node, order, this.time, this.changed) = (agents, node, first, time, changed);
        running = Task.Run(RunAsync);
    }

    /// <summary>The endpoint becomes part of the primary's order. A keeper drops an order that is too long, and would seem dead.</summary>
    /// <exception cref="InvalidDataException">The report is invalid. Its sender then counts as silent.</exception>
    public static void Require(VmReport answer)
    {
        if (answer.Endpoint?.CalculateSize() > MaxEndpointBytes)
        {
            throw new InvalidDataException($"it reports an endpoint of more than {MaxEndpointBytes} bytes");
        }

        // Users pass these to other programs.
        if (answer.Addresses.Count > VmRules.MaxAddresses
            || !answer.Addresses.All(text => IPAddress.TryParse(text, out IPAddress? address) && address.ToString() == text))
        {
            answer.Addresses.Clear();
        }

        ReportCheck.Require(answer);
    }

    public ObservedInstance Observe()
    {
        lock (guard)
        {
            return new() { Report = report, SilentFor = Since(silentSince), AgentSilentFor = Since(agentSilentSince) };
        }
    }

    /// <param name="next">Null ends the link.</param>
    /// <param name="ofDisks">The agents as the disks of this order may see them. Null keeps the former ones.</param>
    public void Send(VmOrder? next, IAgents? ofDisks = null)
    {
        lock (guard)
        {
            agents = ofDisks ?? agents;
            if (!Equals(next, order))
            {
                _ = replaced.CancelAsync();
                (order, replaced) = (next, new());
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        Send(null);
        await running;
    }

    private TimeSpan Since(long? start)
    {
        long now = time.GetTimestamp();
        return start is { } at ? time.GetElapsedTime(at + OwnPauseUntil(now), now) + TimeSpan.FromTicks(1) : TimeSpan.Zero;
    }

    /// <summary>Calls to a silent keeper fail one after the other. A long gap is a pause of this process, and does not count.</summary>
    private long OwnPauseUntil(long now) => time.GetElapsedTime(failedAt, now) > 2 * CallTimeout ? now - failedAt : 0;

    private async Task RunAsync()
    {
        while (true)
        {
            (VmOrder? next, IAgents ofDisks, CancellationToken token) = (null, null!, default);
            lock (guard)
            {
                (next, ofDisks, token) = (order?.Clone(), agents, replaced.Token);
            }

            if (next is null)
            {
                return;
            }

            // A new order does not end this wait, because a report can cause one.
            Task interval = Task.Delay(ShortestCallInterval, time, CancellationToken.None);
            if (!await TryCallAsync(next, ofDisks, token))
            {
                await Task.Delay(RetryPause, time, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }

            await interval;
        }
    }

    private async Task<bool> TryCallAsync(VmOrder next, IAgents ofDisks, CancellationToken token)
    {
        long start = time.GetTimestamp();
        next.SeenVersion = report?.Version ?? 0;
        try
        {
            VmReport answer =
                await ofDisks.Client(node).SyncVmAsync(next, deadline: DateTime.UtcNow + CallTimeout, cancellationToken: token);
            Require(answer);
            bool isNews = answer.Version != next.SeenVersion || silentSince is not null;
            lock (guard)
            {
                (report, silentSince, agentSilentSince) = (answer, null, null);
            }

            if (isNews)
            {
                changed();
            }

            // A faulty node might answer at once without news.
            return isNews || time.GetElapsedTime(start) > RetryPause;
        }
        catch (Exception e) when (e is RpcException or InvalidDataException or ObjectDisposedException)
        {
            if (!token.IsCancellationRequested)
            {
                NoteSilence(start, agentAnswers: e is RpcException { StatusCode: StatusCode.NotFound });
            }

            return false;
        }
    }

    private void NoteSilence(long callStart, bool agentAnswers)
    {
        // A call that took much longer than its timeout shows a pause of this process, not of the node.
        long since = time.GetElapsedTime(callStart) < 2 * CallTimeout ? callStart : time.GetTimestamp();
        bool isNews = silentSince is null;
        lock (guard)
        {
            long now = time.GetTimestamp(), pause = OwnPauseUntil(now);
            (silentSince, agentSilentSince, failedAt) = (silentSince + pause, agentSilentSince + pause, now);

            // The keeper gets its own time to answer after its agent is back.
            silentSince = agentAnswers && agentSilentSince is not null ? since : silentSince ?? since;
            agentSilentSince = agentAnswers ? null : agentSilentSince ?? since;
        }

        if (isNews)
        {
            changed();
        }
    }
}
