using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Fronts;

// Keeps a link to the primary that the record names, and fails the front if that primary may lack its writes.
// One loop reads the record and another connects, so that neither a slow API server nor a frozen primary holds up the other.
public abstract partial class Front
{
    /// <summary>The first pause before a retry. A switchover takes only a few of these.</summary>
    private static readonly TimeSpan FirstPause = TimeSpan.FromMilliseconds(20);

    /// <summary>The longest pause before a retry. A request that is pending for one to two of these intervals counts as stalled.</summary>
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);

    /// <summary>A busy front checks this often whether the machine of a remote primary still answers.</summary>
    private static readonly TimeSpan ProbeInterval = TimeSpan.FromMilliseconds(100);

    /// <summary>The front then begins to read the record. No failover is faster.</summary>
    private static readonly TimeSpan SuspectAfter = TimeSpan.FromMilliseconds(300);

    /// <summary>The pause between those reads is this fraction of the silence. So they suit every heartbeat timeout.</summary>
    private const int SilenceDivisor = 6;

    private readonly RestoreWatch restores;
    private readonly CancellationTokenSource ending = new(); // never disposed: it holds no timer

    /// <summary>Completes when there is a new link, or the front has ended.</summary>
    private TaskCompletionSource linked = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private (PrimaryTerm Primary, CancellationTokenSource Left, Task Linking)? following;
    private volatile LinkUse? current;
    private volatile UsedDisk? last;
    private volatile Ending? end;
    private volatile string? recordObstacle = "The volume's record has not been read yet.";
    private volatile string linkObstacle = "Connecting to the primary.";
    private volatile bool isStalled;

    /// <summary>The disk of a link. The front never goes below its term. A term that it only read may be lost with the record.</summary>
    protected sealed record UsedDisk(PrimaryTerm Primary, PrimaryCache Cache);

    /// <summary>The front fails every request with this status.</summary>
    protected sealed record Ending(BlockStatus Status, string Reason);

    public string? Obstacle =>
        end?.Reason
        ?? (LiveLink is not { } use ? recordObstacle ?? linkObstacle
            : isStalled ? $"Requests are waiting for the primary on {use.Primary.Node}."
            : null);

    protected Ending? Outcome => end;

    protected CancellationToken Ended => ending.Token;

    protected LinkUse? LiveLink => current is { Link.HasEnded: false } use ? use : null;

    /// <summary>False: the front ignores the record, and stays with its first primary.</summary>
    protected virtual bool Follows => true;

    /// <inheritdoc cref="FrontRecord.ReadAsync"/>
    protected abstract Task<RecordAnswer> ReadRecordAsync(CancellationToken token);

    /// <summary>Returns why the record does not admit the user, or null. Ends the front if waiting cannot help.</summary>
    protected abstract string? Admit(VolumeRecord record);

    protected abstract Task<PrimaryLink> ConnectAsync(PrimaryTerm primary, CancellationToken token);

    /// <summary>The last step before requests may use a link. It throws to reject the link.</summary>
    protected abstract Task AcceptAsync(LinkUse next, UsedDisk? former);

    /// <summary>Ends the front with EIO.</summary>
    /// <param name="reason">A clause in lower case.</param>
    protected abstract void Fail(string reason);

    protected abstract void OnDeleted();

    protected abstract void OnLinkLost(PrimaryTerm primary, string reason);

    /// <summary>Runs once, under <see cref="Guard"/>, before any request sees the end.</summary>
    protected abstract void OnEnding();

    /// <summary>False if ending the link to that primary would not free a request that hangs there.</summary>
    protected virtual bool CanAbandon(PrimaryTerm primary) => true;

    protected virtual bool MayLackWrites(PrimaryCache next, PrimaryCache former) =>
        (unflushed.Exist || shared is { Exist: true }) && !next.HasWritesOf(former);

    /// <summary>Continues the work of an earlier front, which may have acknowledged writes that were not flushed.</summary>
    protected void Resume(UsedDisk former)
    {
        last = former;
        unflushed.Add();
    }

    /// <summary>Starts the front. Completes when it has ended and closed its link.</summary>
    /// <param name="first">A link that is open already. Null: the front reads the record first.</param>
    protected Task RunAsync(LinkUse? first = null)
    {
        if (first is not null)
        {
            (current, last) = (first, last ?? new(first.Primary, first.Link.Cache));
            Follow(first.Primary, first.Link);
        }

        return Task.Run(async () =>
        {
            await FailOnCrashAsync(Follows ? WatchRecordAsync(Ended) : Task.Delay(Timeout.InfiniteTimeSpan, time, Ended));
            await LeaveAsync();
        });
    }

    /// <summary>Fails all requests for good. False if the front has ended before.</summary>
    protected bool End(BlockStatus status, string reason)
    {
        lock (Guard)
        {
            if (end is not null)
            {
                return false;
            }

            OnEnding();
            end = new(status, reason);
            SignalLinked();
        }

        current?.Link.End(reason);
        _ = ending.CancelAsync();
        return true;
    }

    /// <summary>Without either loop, the requests would wait forever.</summary>
    private async Task FailOnCrashAsync(Task loop)
    {
        await loop.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (loop.Exception?.InnerException is { } bug)
        {
            FailAfter(bug);
        }
    }

    private void FailAfter(Exception bug) => Fail($"the agent had an internal error ({bug.GetType().Name}: {bug.Message})");

    /// <summary>Reads the record while there is no link or a request is stalled.</summary>
    private async Task WatchRecordAsync(CancellationToken token)
    {
        for (TimeSpan pause = TimeSpan.Zero; end is null; pause = Longer(pause))
        {
            if (LiveLink is { } use)
            {
                await WaitForTroubleAsync(use, token);
                pause = TimeSpan.Zero;
            }
            else
            {
                await Task.Delay(pause, time, token);
            }

            try
            {
                recordObstacle = end?.Reason ?? await ApplyAsync(await ReadRecordAsync(token));
            }
            catch (Exception e) when (!token.IsCancellationRequested)
            {
                // No failure may end this loop, or the requests would wait forever.
                recordObstacle = $"The volume's record cannot be followed: {e.Message}";
            }
        }
    }

    /// <summary>Returns when the link has ended or a request is stalled. An idle front waits here without a timer.</summary>
    private async Task WaitForTroubleAsync(LinkUse use, CancellationToken token)
    {
        do
        {
            Task request = ages.WaitForRequestAsync();
            if (!request.IsCompleted && !restores.NeedsRefresh && !use.Link.HasEnded)
            {
                isStalled = false;
                await request;

                // Begins an interval, so that the next check finds this request if it is still pending.
                ages.HasOldRequest();
            }

            bool isSilent = await WaitForPollOrSilenceAsync(use.Link, token);
            isStalled = !use.Link.HasEnded && CanAbandon(use.Primary) && (isSilent || ages.HasOldRequest());
            if (!use.Link.HasEnded && !isStalled)
            {
                restores.RefreshIfDue(use.Link, use.Primary.Term, () => ReadRecordAsync(CancellationToken.None));
            }
        }
        while (!use.Link.HasEnded && !isStalled);
    }

    /// <summary>Waits for one poll interval, or until the link has ended. Returns true earlier if the primary is silent.</summary>
    private async Task<bool> WaitForPollOrSilenceAsync(PrimaryLink link, CancellationToken token)
    {
        TimeSpan? silence = link.ProbeSilence();
        for (TimeSpan left = PollInterval; left > TimeSpan.Zero && !link.HasEnded;)
        {
            TimeSpan pause = silence is { } known ? new(Math.Clamp(known.Ticks / SilenceDivisor, ProbeInterval.Ticks, PollInterval.Ticks))
                : left;
            await Task.WhenAny(link.Ended, Task.Delay(pause, time, token));
            (left, silence) = (left - pause, link.ProbeSilence());
            if (silence >= SuspectAfter)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Follows the primary of a record. Returns why it does not, or null.</summary>
    private async Task<string?> ApplyAsync(RecordAnswer answer)
    {
        if (answer.IsDeleted)
        {
            OnDeleted();
        }

        if (answer.Record is not { } record)
        {
            return answer.Failure is { } failure
                ? $"The volume's record cannot be read: {failure}"
                : "The volume has no record. The operator creates or rebuilds it.";
        }

        (PrimaryTerm named, PrimaryTerm used) = (new(record.Primary, record.Term), last?.Primary ?? default);
        bool isOutdated = restores.NamesOutdatedCopy(record);
        if (named.Term < used.Term)
        {
            return "An old copy of the volume's record was restored. The operator repairs it.";
        }

        // A rebuilt record may still admit the user, although its primary lacks the writes of the last link.
        if (used.Term > 0 && (isOutdated || record.RollbackTerm > used.Term || (named.Term == used.Term && named != used)))
        {
            Fail("a failover may have discarded acknowledged writes");
        }

        string? refusal = end?.Reason ?? Admit(record);
        if (refusal is null && following?.Primary != named)
        {
            await LeaveAsync();
            if ((last?.Primary ?? default) != used)
            {
                // A link has opened meanwhile, so the checks above are outdated.
                Follow(last!.Primary);
                return await ApplyAsync(answer);
            }

            Follow(named);
        }

        return refusal;
    }

    private void Follow(PrimaryTerm primary, PrimaryLink? open = null)
    {
        CancellationTokenSource left = new();
        following = (primary, left, Task.Run(() => FailOnCrashAsync(KeepLinkAsync(primary, open, left.Token))));
    }

    private async Task LeaveAsync()
    {
        if (following is var (_, left, linking))
        {
            following = null;
            await left.CancelAsync();
            await linking;
            left.Dispose();
        }
    }

    /// <summary>Connects to one primary, again and again, until the front leaves it.</summary>
    private async Task KeepLinkAsync(PrimaryTerm primary, PrimaryLink? open, CancellationToken left)
    {
        TimeSpan pause = FirstPause;
        do
        {
            string reason;
            try
            {
                await using PrimaryLink link = open ?? await ConnectAsync(primary, left);
                if (open is null && !await TryUseAsync(new(link, primary)))
                {
                    return;
                }

                long openedAt = time.GetTimestamp();
                using CancellationTokenRegistration leaving = left.Register(() => link.End("the record names another primary or term"));
                reason = await link.Ended;
                ages.Wake();
                pause = current!.HasServed || time.GetElapsedTime(openedAt) > PollInterval ? FirstPause : pause;
                OnLinkLost(primary, reason);
            }
            catch (Exception e)
            {
                // No failure may end this loop, or the requests would wait forever.
                reason = e.Message;
            }

            linkObstacle = left.IsCancellationRequested
                ? "Connecting to the primary."
                : $"Waiting for the primary on {primary.Node}: {Printable.Of(reason, VolumeStatus.MaxTextLength)}";
            await Task.Delay(pause, time, left).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            (open, pause) = (null, Longer(pause));
        }
        while (!left.IsCancellationRequested && end is null);
    }

    /// <summary>Hands a new link to the requests. False if the front has ended.</summary>
    private async Task<bool> TryUseAsync(LinkUse next)
    {
        (PrimaryCache cache, UsedDisk? former) = (next.Link.Cache, last);
        if (former is not null && cache.WasAcceptedSince(former.Cache))
        {
            Fail("acknowledged writes may be lost, because a user has accepted a disk with accept-disk");
        }
        else if (cache.IsSuperseded)
        {
            Fail("a guest with a higher fencing token or a later connection on another node has replaced it, or the disk was reverted");
        }
        else if (former is not null && MayLackWrites(cache, former.Cache))
        {
            // A filesystem would flush successfully, and then refer to blocks that were never stored.
            Fail($"writes that were not flushed may be lost, because the disk on {next.Primary.Node} lost power or failed");
        }
        else if (end is null)
        {
            await AcceptAsync(next, former);
        }

        lock (Guard)
        {
            if (end is null)
            {
                (last, current) = (new(next.Primary, cache), next);
                SignalLinked();
            }

            return end is null;
        }
    }

    private void SignalLinked() => Interlocked.Exchange(ref linked, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();

    private static TimeSpan Longer(TimeSpan pause) => new Backoff(FirstPause, PollInterval, Factor: 1.5).After(pause);
}
