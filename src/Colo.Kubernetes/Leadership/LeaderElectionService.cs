using k8s;
using Microsoft.Extensions.Logging;

namespace Colo.Kubernetes;

/// <summary>A process that loses leadership exits, so that none of its unfinished work continues.</summary>
public sealed class LeaderElectionService
{
    public const int LostExitCode = 70;

    private const int PollSpeedupIfHolderIsGone = 5;

    private readonly LeaseCandidate candidate;
    private readonly LeaderElectionOptions options;
    private readonly TimeProvider time;
    private readonly ILogger log;
    private readonly Action<string> onLost;
    private readonly ObjectKey lease;
    private int started;
    private volatile Phase phase = Phase.NotStarted;

    /// <param name="client">Should be a separate client, so that a busy leader can still renew.</param>
    /// <param name="onLost">
    /// Called once with the reason, after the work's token is cancelled. It must stop the process. The default is Environment.Exit.
    /// </param>
    public LeaderElectionService(
        IKubernetes client, LeaderElectionOptions options, TimeProvider time, ILogger log, Action<string>? onLost = null)
    {
        options.EnsureValid();
        candidate = new LeaseCandidate(client, options, time, log);
        this.options = options;
        this.time = time;
        this.log = log;
        this.onLost = onLost ?? (_ => Environment.Exit(LostExitCode));
        lease = new ObjectKey(options.Namespace, options.Name);
    }

    private enum Phase
    {
        NotStarted,
        Waiting,
        Leading,
        Over,
    }

    /// <summary>
    /// True if this process holds the Lease and renewed it within the deadline. Each call reads the clock, so a process that was frozen
    /// sees false as soon as it resumes.
    /// </summary>
    public bool IsLeader => phase == Phase.Leading && Remaining > TimeSpan.Zero;

    private TimeSpan Remaining => options.RenewDeadline - time.GetElapsedTime(candidate.RenewedAt);

    /// <summary>
    /// Waits for leadership, then runs <paramref name="lead"/>. On cancellation, it waits for the work to end and releases the Lease. If
    /// leadership is lost, it cancels the work, calls the callback and throws <see cref="LeadershipLostException"/>. Call it only once.
    /// </summary>
    public async Task RunAsync(Func<CancellationToken, Task> lead, CancellationToken token)
    {
        if (Interlocked.Exchange(ref started, 1) != 0)
        {
            throw new InvalidOperationException("an election can run only once");
        }

        Become(Phase.Waiting);
        try
        {
            await WaitForLeadershipAsync(token);
        }
        catch (OperationCanceledException) when (token.IsCancellationRequested)
        {
            Become(Phase.Over);
            return;
        }

        await LeadAsync(lead, token);
    }

    private async Task WaitForLeadershipAsync(CancellationToken token)
    {
        while (!await candidate.TryAcquireAsync(token))
        {
            TimeSpan pause = candidate.IsHolderGone ? options.RetryPeriod / PollSpeedupIfHolderIsGone : options.RetryPeriod;
            await Task.Delay(pause * (1 + ((LeaderElectionOptions.Jitter - 1) * Random.Shared.NextDouble())), time, token);
        }

        Become(Phase.Leading);
        log.Leading(lease, options.Identity);
    }

    private async Task LeadAsync(Func<CancellationToken, Task> lead, CancellationToken token)
    {
        using CancellationTokenSource work = CancellationTokenSource.CreateLinkedTokenSource(token);
        using CancellationTokenSource ended = new();
        Task working = Task.Run(() => lead(work.Token), CancellationToken.None);

        // Keep renewing while the work shuts down, so that no other leader starts before it has ended.
        Task<string> renewing = RenewAsync(ended.Token);
        Task grace = GraceAsync(token, ended.Token);
        Task first = await Task.WhenAny(working, renewing, grace);
        Become(Phase.Over);
        if (first == renewing)
        {
            await LoseAsync(await renewing, work, working);
        }

        await ended.CancelAsync();
        await Task.WhenAll(renewing, grace);
        if (first == renewing)
        {
            throw new LeadershipLostException($"{options.Identity} lost {lease}: {await renewing}");
        }

        if (first == grace)
        {
            log.NotReleased(lease, options.Identity, $"the work did not end within {options.ShutdownGrace}");
            return;
        }

        await candidate.ReleaseAsync();
        try
        {
            await working;
        }
        catch (OperationCanceledException) when (token.IsCancellationRequested)
        {
            // The work ended as requested.
        }
    }

    private async Task<string> RenewAsync(CancellationToken stop)
    {
        while (true)
        {
            TimeSpan pause = TimeSpan.FromTicks(Math.Min(options.RetryPeriod.Ticks, Math.Max(0, Remaining.Ticks)));
            try
            {
                await Task.Delay(pause, time, stop);
                TimeSpan remaining = Remaining;
                if (remaining <= TimeSpan.Zero)
                {
                    return $"not renewed within {options.RenewDeadline}";
                }

                // WaitAsync enforces the deadline even if the transport ignores the token.
                Task<string?> renewal = candidate.RenewAsync(remaining, stop);
                if (await renewal.WaitAsync(TimeSpan.FromTicks(Math.Max(0, Remaining.Ticks)), time, stop) is { } takenBy)
                {
                    return $"{takenBy} holds it";
                }
            }
            catch (TimeoutException)
            {
                // The next iteration checks the deadline.
            }
            catch (OperationCanceledException) when (stop.IsCancellationRequested)
            {
                return "stopped";
            }
        }
    }

    private async Task GraceAsync(CancellationToken token, CancellationToken ended)
    {
        TaskCompletionSource stopRequested = new(TaskCreationOptions.RunContinuationsAsynchronously);
        await using CancellationTokenRegistration registration = token.Register(stopRequested.SetResult);
        try
        {
            await stopRequested.Task.WaitAsync(ended);
            await Task.Delay(options.ShutdownGrace, time, ended);
        }
        catch (OperationCanceledException) when (ended.IsCancellationRequested)
        {
            // The work ended first.
        }
    }

    private async Task LoseAsync(string reason, CancellationTokenSource work, Task working)
    {
        Task cancelling = work.CancelAsync();
        log.LeadershipLost(lease, options.Identity, reason);
        onLost(reason);
        await cancelling;
        try
        {
            await working.WaitAsync(options.ShutdownGrace, time, CancellationToken.None);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // The process exits, however the work ended.
            log.WorkEndedBadly(lease, e.Message);
        }
    }

    private void Become(Phase next)
    {
        phase = next;
        KubernetesMetrics.Leader.WithLabels(options.Name).Set(next == Phase.Leading ? 1 : 0);
    }
}

public sealed class LeadershipLostException(string message) : Exception(message);
