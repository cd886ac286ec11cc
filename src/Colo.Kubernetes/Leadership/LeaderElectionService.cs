using k8s;
using Microsoft.Extensions.Logging;

namespace Colo.Kubernetes;

/// <summary>
/// A leader that cannot renew its Lease pauses, and keeps what it knows. If another process holds the Lease, the former leader exits, so
/// that none of its unfinished work continues.
/// </summary>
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
    private readonly Lock guard = new();
    private int started;
    private volatile Phase phase = Phase.NotStarted;
    private volatile Tenure tenure = new(0, 0);
    private TaskCompletionSource renewed = new(TaskCreationOptions.RunContinuationsAsynchronously);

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
        Paused,
        Over,
    }

    /// <param name="Since">When this process began to lead, or ended its last pause.</param>
    private sealed record Tenure(long Since, long RenewedAt);

    /// <summary>
    /// True if this process holds the Lease and renewed it within the deadline. Each call reads the clock, so a process that was frozen
    /// sees false as soon as it resumes.
    /// </summary>
    public bool IsLeader => phase == Phase.Leading && time.GetElapsedTime(tenure.RenewedAt) < options.RenewDeadline;

    /// <summary>The time since this process began to lead, or ended its last pause.</summary>
    public TimeSpan LeadsFor => IsLeader ? time.GetElapsedTime(tenure.Since) : TimeSpan.Zero;

    private TimeSpan ShortestPause => options.RetryPeriod / PollSpeedupIfHolderIsGone;

    /// <summary>The work must await this before each step, because its token is not cancelled during a pause.</summary>
    public async Task WaitUntilLeadingAsync(CancellationToken token)
    {
        for (Task next = Volatile.Read(ref renewed).Task; !IsLeader; next = Volatile.Read(ref renewed).Task)
        {
            await next.WaitAsync(token);
        }
    }

    /// <summary>
    /// Waits for leadership, then runs <paramref name="lead"/>. On cancellation, it waits for the work to end and releases the Lease. If
    /// another takes the Lease, it cancels the work, calls the callback and throws <see cref="LeadershipLostException"/>. Call it once.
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
            TimeSpan step = ShortestPause * (1 + ((LeaderElectionOptions.Jitter - 1) * Random.Shared.NextDouble()));
            int steps = 0;
            do
            {
                await Task.Delay(step, time, token);
            }
            while (++steps < PollSpeedupIfHolderIsGone && !candidate.IsHolderGone);
        }

        Lead(since: time.GetTimestamp());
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
        try
        {
            while (true)
            {
                // The period counts from the last request, so that a slow API server does not stretch it.
                TimeSpan pause = options.RetryPeriod - time.GetElapsedTime(candidate.RenewedAt);
                await Task.Delay(pause > ShortestPause ? pause : ShortestPause, time, stop);
                if (await candidate.RenewAsync(stop) is { } takenBy)
                {
                    return $"{takenBy} holds it";
                }

                NoteRenewal();
            }
        }
        catch (OperationCanceledException) when (stop.IsCancellationRequested)
        {
            return "stopped";
        }
    }

    private void NoteRenewal()
    {
        bool wasLeader = IsLeader;
        if (!wasLeader && phase == Phase.Leading)
        {
            Become(Phase.Paused);
            log.LeaderPauses(lease, options.Identity);
        }

        if (time.GetElapsedTime(candidate.RenewedAt) < options.RenewDeadline)
        {
            Lead(since: wasLeader ? tenure.Since : time.GetTimestamp());
            if (!wasLeader)
            {
                log.LeaderContinues(lease, options.Identity);
            }
        }
    }

    private async Task GraceAsync(CancellationToken token, CancellationToken ended)
    {
        // Both waits end at once if the work has ended first.
        await Task.Delay(Timeout.Infinite, token).WaitAsync(ended).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await Task.Delay(options.ShutdownGrace, time, ended).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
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

    private void Lead(long since)
    {
        tenure = new(since, candidate.RenewedAt);
        Become(Phase.Leading);
        Interlocked.Exchange(ref renewed, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
    }

    private void Become(Phase next)
    {
        // A renewal may end after the work has.
        lock (guard)
        {
            phase = phase == Phase.Over ? phase : next;
            KubernetesMetrics.Leader.WithLabels(options.Name).Set(phase == Phase.Leading ? 1 : 0);
        }
    }
}

public sealed class LeadershipLostException(string message) : Exception(message);
