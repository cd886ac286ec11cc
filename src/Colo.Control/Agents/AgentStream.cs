using Colo.Contracts;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Colo.Control;

/// <summary>Owns the connection to one agent, and reopens its watch stream whenever it ends.</summary>
internal sealed class AgentStream : IAsyncDisposable
{
    private const int PollsWithoutStream = 15;

    /// <summary>Each pending poll occupies a worker. A healthy agent answers hundreds per second.</summary>
    private const int MaxConcurrentPolls = 8;
    private static readonly TimeSpan PollSlotTimeout = TimeSpan.FromMilliseconds(100);

    /// <summary>The wait for a pulse ends with a timer of its own. After a pause of this process, that leaves time to read it.</summary>
    private static readonly TimeSpan LastChance = TimeSpan.FromMilliseconds(50);

    private readonly string node;
    private readonly AgentWatcherOptions options;
    private readonly TimeProvider time;
    private readonly ILogger log;
    private readonly Action<AgentChange> changed;
    private readonly CancellationTokenSource stop = new();
    private readonly AgentState state;
    private readonly Task running;
    private readonly SemaphoreSlim pollSlots = new(MaxConcurrentPolls, MaxConcurrentPolls);

    public AgentStream(string node, string address, AgentWatcherOptions options, TimeProvider time, ILogger log,
        Action<AgentChange> changed, AgentState state)
    {
        (this.node, this.options, this.time, this.log, this.changed, this.state) = (node, options, time, log, changed, state);
        Connection = new AgentConnection(address, options.Tls?.For(node), bytes => state.Rate.Count(bytes, statuses: 0));
        state.SetAddress(address);
        running = Task.Run(() => RunAsync(stop.Token));
    }

    public AgentConnection Connection { get; }

    /// <param name="isInOrder">No stream is open, so the reply cannot overtake a message or be overtaken.</param>
    /// <returns>The error, or null on success.</returns>
    public async Task<string?> PollAsync(string uid, bool isInOrder, CancellationToken token)
    {
        long polledAt = state.MessageCount;
        AgentPoll poll = await AgentPoll.RunAsync(Connection.Client, uid, options.ReplyTimeout, token);
        if (uid.Length == 0)
        {
            // An agent can cause this poll by ending its stream. No worker waits for it.
            await Task.Delay(state.Rate.Count(bytes: 0, poll.Reply?.Volumes.Count ?? 0), time, token);
        }

        if (poll.Reply is not { } reply)
        {
            return poll.Fault;
        }

        try
        {
            state.Apply(uid, reply, polledAt, isInOrder);
            return null;
        }
        catch (InvalidDataException e)
        {
            return e.Message;
        }
    }

    /// <summary>Polls with limited concurrency, so that a hung agent blocks few workers.</summary>
    public async Task<string?> PollThrottledAsync(string uid, CancellationToken token)
    {
        if (!await pollSlots.WaitAsync(PollSlotTimeout, token))
        {
            return "too many status calls to it are pending";
        }

        try
        {
            return await PollAsync(uid, isInOrder: false, token);
        }
        finally
        {
            pollSlots.Release();
        }
    }

    public async ValueTask DisposeAsync()
    {
        await stop.CancelAsync();
        await running;
        Connection.Dispose();
        stop.Dispose();
    }

    private async Task RunAsync(CancellationToken token)
    {
        TimeSpan wait = options.FirstReconnect;
        while (!token.IsCancellationRequested)
        {
            long heardBefore = state.MessageCount;
            string reason = await FollowAsync(token);
            if (token.IsCancellationRequested)
            {
                return;
            }

            if (state.MarkUnreachable(reason))
            {
                log.AgentLost(node, Connection.Address, reason);
                changed(new AgentChange(node, null));
            }

            // Reconnect quickly if the agent answered. Otherwise back off.
            wait = state.MessageCount != heardBefore
                ? options.FirstReconnect
                : new Backoff(options.FirstReconnect, options.LongestReconnect).After(wait);
            await Task.Delay(wait, time, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task<string> FollowAsync(CancellationToken token)
    {
        try
        {
            if (await PollAsync("", isInOrder: true, token) is { } fault)
            {
                return fault;
            }

            changed(new AgentChange(node, null));
            return await StreamOrPollAsync(token);
        }
        catch (Exception e)
        {
            // If an exception ended the loop, the agent would count as reachable forever.
            return AgentPoll.FaultOf(e);
        }
    }

    private async Task<string> StreamOrPollAsync(CancellationToken token)
    {
        try
        {
            return await StreamAsync(token);
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.ResourceExhausted)
        {
            // The agent has no free stream. Poll it for a while, then retry.
            return await PollRepeatedlyAsync(token);
        }
    }

    private async Task<string> StreamAsync(CancellationToken token)
    {
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(token);
        using AsyncServerStreamingCall<WatchEvent> call =
            Connection.Client.Watch(new() { WantsPulse = true }, cancellationToken: end.Token);
        bool isOpen = false;
        while (true)
        {
            Task<bool> next = call.ResponseStream.MoveNext(end.Token);
            if (!await ArrivesAsync(next, token))
            {
                await end.CancelAsync();
                await ((Task)next).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                return $"it has sent nothing for {options.IdleTimeout.TotalSeconds:0.0} s";
            }

            if (!await next)
            {
                return "it ended the stream";
            }

            TimeSpan pause = state.Rate.Count(bytes: 0, statuses: 1);
            Arrive(call.ResponseStream.Current);
            await Task.Delay(pause, time, token);
            if (!isOpen && await PollAsync("", isInOrder: false, end.Token) is { } fault)
            {
                return $"its stream is open, but: {fault}";
            }

            // The stream opened before the poll returned, so no change is missed.
            isOpen = true;
        }
    }

    /// <summary>Poll replies count as heartbeats.</summary>
    private async Task<string> PollRepeatedlyAsync(CancellationToken token)
    {
        log.AgentIsPolled(node, Connection.Address);
        for (int polls = 0; polls < PollsWithoutStream; polls++)
        {
            await Task.Delay(options.PollInterval, time, token);
            if (await PollAsync("", isInOrder: true, token) is { } fault)
            {
                return fault;
            }
        }

        return "retrying the stream";
    }

    private void Arrive(WatchEvent change)
    {
        switch (change.EventCase)
        {
            case WatchEvent.EventOneofCase.Node:
                state.Receive(change.Node);
                break;
            case WatchEvent.EventOneofCase.Status:
                state.Receive(change.Status);
                break;
            case WatchEvent.EventOneofCase.RemovedUid:
                state.Forget(change.RemovedUid);
                break;
            default:
                // This is a pulse, or an unknown event from a newer agent.
                state.Receive();
                break;
        }
    }

    /// <summary>A timer that fires late shows a pause of this process. The agent's message may be waiting in the socket then.</summary>
    private async Task<bool> ArrivesAsync(Task message, CancellationToken token)
    {
        long start = time.GetTimestamp();
        TimeSpan patience = state.FastTimeout is { } timeout ? FastFailover.LateAfter(timeout) - LastChance : TimeSpan.Zero;
        if (patience > TimeSpan.Zero && !await WithinAsync(message, patience, token) && !await WithinAsync(message, LastChance, token))
        {
            state.SetLate(true);
        }

        return await WithinAsync(message, new(Math.Max(0, (options.IdleTimeout - patience).Ticks)), token)
            || (time.GetElapsedTime(start) > options.IdleTimeout + options.ReplyTimeout
                && await WithinAsync(message, options.ReplyTimeout, token));
    }

    private async Task<bool> WithinAsync(Task work, TimeSpan bound, CancellationToken token)
    {
        using CancellationTokenSource timer = CancellationTokenSource.CreateLinkedTokenSource(token);
        bool done = await Task.WhenAny(work, Task.Delay(bound, time, timer.Token)) == work;
        await timer.CancelAsync();
        return done;
    }
}
