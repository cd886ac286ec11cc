using System.Globalization;
using System.Text;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Agent.Volumes;

// Follows the record: obtains the grant, and keeps a link to the primary that the record names.
internal sealed partial class VolumeFront
{
    /// <summary>The first pause before a retry. A switchover takes only a few of these.</summary>
    internal static readonly TimeSpan FirstPause = TimeSpan.FromMilliseconds(20);

    /// <summary>The longest pause before a retry. A request that is pending for one to two of these intervals counts as stalled.</summary>
    internal static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);

    private readonly RestoreWatch restores;
    private Task watching = Task.CompletedTask;
    private volatile VolumeRecord? record;

    /// <summary>Completes when the next record has been read and followed.</summary>
    private TaskCompletionSource recordRead = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile string? recordObstacle = "The volume's record has not been read yet.";
    private volatile string linkObstacle = "Connecting to the primary.";
    private volatile bool isStalled;

    /// <summary>0 until the grant.</summary>
    private long grant;
    private bool isReported;

    /// <summary>The term of the last link. The front never goes below it. A term that it only read may be lost with the record.</summary>
    private long linkedTerm;

    /// <summary>The cache of the last link that was used, perhaps by the previous agent.</summary>
    private PrimaryCache? lastCache;
    private (FrontTarget Target, CancellationTokenSource Left, Task Linking)? following;

    public async Task<string?> ConfirmGrantAsync(CancellationToken token)
    {
        await Granted.WaitAsync(token);
        VolumeRecord read = await TryReadAsync(token) ?? throw new IOException("it has no valid record");
        if (FailIfRevoked(read))
        {
            return null;
        }

        if (read.Consumers.FirstOrDefault(c => c.Node != node.Name) is { } other)
        {
            return other.Node;
        }

        if (spec.Access == ConsumerAccess.Shared)
        {
            // The primary cuts off the revoked consumers before it accepts the next link.
            (await WaitForLinkAsync().WaitAsync(token))?.End("a further pod uses the volume");
            await WaitForLinkAsync().WaitAsync(token);
        }

        return null;
    }

    /// <summary>Reads the record while there is no link or a request is stalled. Otherwise it reads it only rarely.</summary>
    private async Task WatchRecordAsync(CancellationToken token)
    {
        try
        {
            Func<Task<VolumeRecord?>> readAsync = () => records.Store.ReadAsync(token);
            TimeSpan pause = TimeSpan.Zero;
            while (true)
            {
                token.ThrowIfCancellationRequested();
                if (link is { HasEnded: false } current)
                {
                    pause = FirstPause;
                    await Task.WhenAny(current.Ended, Task.Delay(PollInterval, node.Time, token));
                    isStalled = !current.HasEnded && ages.HasOldRequest();
                    if (!current.HasEnded && !isStalled)
                    {
                        restores.RefreshIfDue(current, LastLink().Term, readAsync);
                        continue;
                    }
                }
                else
                {
                    await Task.Delay(pause, node.Time, token);
                    pause = Longer(pause);
                }

                await ReadRecordAsync(token);
            }
        }
        catch (Exception) when (token.IsCancellationRequested)
        {
            await LeaveTargetAsync();
        }
    }

    private async Task ReadRecordAsync(CancellationToken token)
    {
        try
        {
            if (await TryReadAsync(token) is { } read)
            {
                await FollowAsync(read);
            }
            else if (await records.IsDeletedAsync(token))
            {
                Fail($"The volume {spec.Namespace}/{spec.Name} was deleted.");
            }
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            // Any failure counts as no answer, because waiting is always safe.
            recordObstacle = $"The volume's record cannot be read: {e.Message}";
        }
    }

    private async Task<VolumeRecord?> TryReadAsync(CancellationToken token)
    {
        string obstacle = "The volume has no record. The operator creates or rebuilds it.";
        try
        {
            if (await records.Store.ReadAsync(token) is { } read)
            {
                return read;
            }
        }
        catch (InvalidDataException e)
        {
            obstacle = $"The volume's record is invalid: {e.Message}";
        }

        recordObstacle = obstacle;
        return null;
    }

    private async Task FollowAsync(VolumeRecord read)
    {
        await LoadFormerLinkAsync();
        (long lastTerm, string? lastNode) = LastLink();
        bool isOutdated = restores.NamesOutdatedCopy(read);
        if (read.Term < lastTerm)
        {
            recordObstacle = "An old copy of the volume's record was restored. The operator repairs it.";
            return;
        }

        if ((grant == 0 && !TryObtainGrant(read)) || FailIfRevoked(read))
        {
            return;
        }

        // A rebuilt record may keep this consumer, although its primary lacks the writes of the last link.
        if (lastTerm > 0 && (isOutdated || read.RollbackTerm > lastTerm || (read.Term == lastTerm && read.Primary != lastNode)))
        {
            Fail("A failover may have discarded acknowledged writes. Recreate the pod.");
            return;
        }

        FrontTarget target = new(spec.Uid, read.Primary, read.Term, node.Name, grant);
        if (following?.Target != target)
        {
            await LeaveTargetAsync();
            CancellationTokenSource left = new();
            following = (target, left, Task.Run(() => KeepLinkAsync(target, left.Token)));
        }

        (record, recordObstacle) = (read, null);
        Signal(ref recordRead);
    }

    /// <summary>A record that is older than the grant was restored from a backup, and revokes nothing.</summary>
    private bool FailIfRevoked(VolumeRecord read)
    {
        bool isRevoked = read.Revision > grant && read.ConsumerOn(node.Name)?.Token != grant;
        if (isRevoked)
        {
            Fail($"Node {node.Name} may no longer use the volume: it counted as lost, or a failover discarded writes. Recreate the pod.");
        }

        return isRevoked;
    }

    /// <summary>
    /// A grant that exists before this front is reported belongs to an earlier front of this node. The operator may be revoking it right
    /// now. So this front is reported only when that grant is gone.
    /// </summary>
    private bool TryObtainGrant(VolumeRecord read)
    {
        VolumeConsumer? own = read.ConsumerOn(node.Name);
        if (own is not null && isReported)
        {
            Accept(own.Token);
            return true;
        }

        if (own is null && !isReported)
        {
            Report();
        }

        recordObstacle = own is not null ? "Waiting for the operator to end this node's earlier use of the volume."
            : read.Consumers.Count == 0 ? "Waiting for the operator to grant this node access to the volume."
            : $"Waiting for access to the volume, which is in use on {string.Join(" and ", read.Consumers.Select(c => c.Node))}.";
        return false;
    }

    private void Accept(long token)
    {
        grant = token;
        Report();
        granted.TrySetResult(token);
    }

    private void Report()
    {
        lock (guard)
        {
            isReported = true;
            if (end is null)
            {
                node.Reports.Report(spec, grant);
            }
        }
    }

    private async Task LeaveTargetAsync()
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
    private async Task KeepLinkAsync(FrontTarget target, CancellationToken left)
    {
        for (TimeSpan pause = FirstPause; !left.IsCancellationRequested; pause = Longer(pause))
        {
            string reason;
            try
            {
                await using PrimaryLink opened = await node.ConnectAsync(target, left);
                long openedAt = node.Time.GetTimestamp();
                reason = await UseAsync(opened, target, left);
                pause = node.Time.GetElapsedTime(openedAt) > PollInterval ? FirstPause : pause;
            }
            catch (Exception e)
            {
                // No failure may end this loop, or the requests would wait forever.
                reason = e.Message;
            }

            linkObstacle = left.IsCancellationRequested
                ? "Connecting to the primary."
                : $"Waiting for the primary on {target.Primary}: {Printable.Of(reason, VolumeStatus.MaxTextLength)}";
            await Task.Delay(pause, node.Time, left).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Lets the requests use the link until it ends. Returns the reason.</summary>
    private async Task<string> UseAsync(PrimaryLink opened, FrontTarget target, CancellationToken left)
    {
        if (target.Term < linkedTerm)
        {
            return $"it was replaced in term {linkedTerm}";
        }

        if (opened.LengthBytes < LengthBytes)
        {
            return $"its disk has {opened.LengthBytes} bytes, not {LengthBytes}";
        }

        if (lastCache is { } former && opened.Cache.WasAcceptedSince(former))
        {
            Fail("Acknowledged writes may be lost, because a user has accepted a disk with accept-disk. Recreate the pod.");
        }
        else if (HasLostWrites(opened))
        {
            // A filesystem would flush successfully, and then refer to blocks that were never stored.
            Fail(
                $"Writes that were not flushed may be lost, because the disk on {target.Primary} lost power or failed. Recreate the pod.");
        }
        else if (opened.Cache != lastCache || target.Term != linkedTerm)
        {
            await StoreAsync(opened.Cache, target.Term);
        }

        lock (guard)
        {
            if (end is not null)
            {
                return end.Reason;
            }

            (link, lastCache, linkedTerm) = (opened, opened.Cache, target.Term);
            Volatile.Write(ref lengthBytes, opened.LengthBytes);
            Signal(ref linked);
        }

        node.Log.FrontConnected(spec.Uid, target.Primary, target.Term);
        using CancellationTokenRegistration leaving = left.Register(() => opened.End("the record names another primary or term"));
        string reason = await opened.Ended;
        if (end is null)
        {
            node.Log.FrontDisconnected(spec.Uid, target.Primary, target.Term, reason);
        }

        return reason;
    }

    private bool HasLostWrites(PrimaryLink opened)
    {
        lock (guard)
        {
            return lastCache is { } former && Interlocked.Read(ref changes) > flushedChanges && !opened.Cache.HasWritesOf(former);
        }
    }

    private (long Term, string? Node) LastLink()
    {
        lock (guard)
        {
            return (linkedTerm, lastCache?.Node);
        }
    }

    /// <summary>The previous agent may have acknowledged writes that were not flushed. An older one stored no term.</summary>
    private async Task LoadFormerLinkAsync()
    {
        if (following is not null || lastCache is not null || spec is not { Token: > 0, CacheFile: { } file } || !Paths.Exists(file))
        {
            return;
        }

        long term = 0;
        if (await File.ReadAllLinesAsync(file) is not [var primary, var description]
            || primary.Split(' ') is not [var formerNode, .. var rest]
            || (rest is [var text] && !long.TryParse(text, CultureInfo.InvariantCulture, out term)))
        {
            throw new IOException($"{file} is damaged");
        }

        (lastCache, linkedTerm) = (PrimaryCache.Parse(formerNode, description), term);
        Interlocked.Increment(ref changes);
    }

    private Task StoreAsync(PrimaryCache cache, long term) => spec.CacheFile is { } file
        ? FileThread.RunAsync(() => WholeFile.Replace(
            file, Encoding.UTF8.GetBytes(FormattableString.Invariant($"{cache.Node} {term}\n{cache.Description}\n"))))
        : Task.CompletedTask;

    private void Fail(string reason)
    {
        if (End(new(BlockStatus.IoError, reason)))
        {
            node.Log.FrontFailed(spec.Uid, reason);
        }
    }

    /// <summary>Fails all requests for good. The operator then revokes the grant.</summary>
    private bool End(Ending how)
    {
        lock (guard)
        {
            if (end is not null)
            {
                return false;
            }

            end = how;
            node.Reports.Withdraw(spec.Uid);
            Signal(ref linked);
        }

        if (granted.TrySetException(new IOException(how.Reason)))
        {
            // Observe the exception, so that an unawaited Granted does not raise UnobservedTaskException.
            _ = granted.Task.Exception;
        }

        link?.End(how.Reason);
        _ = ending.CancelAsync();
        return true;
    }

    private static void Signal(ref TaskCompletionSource signal) =>
        Interlocked.Exchange(ref signal, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();

    internal static TimeSpan Longer(TimeSpan pause) =>
        TimeSpan.FromTicks(Math.Clamp(pause.Ticks * 3 / 2, FirstPause.Ticks, PollInterval.Ticks));
}
