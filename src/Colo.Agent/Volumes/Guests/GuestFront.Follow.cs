using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

// Keeps a link to the primary that the record names, and fails or ends the guest's connection if the guest must not continue.
internal sealed partial class GuestFront
{
    /// <summary>A failover takes less time, so it does not count as a stall.</summary>
    private static readonly TimeSpan StallTimeout = TimeSpan.FromSeconds(10);

    private readonly long id;
    private readonly GuestTicket ticket;
    private readonly RestoreWatch restores;
    private readonly TaskCompletionSource ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource ending = new(); // never disposed: it holds no timer

    /// <summary>Completes when there is a new link.</summary>
    private TaskCompletionSource linked = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private PrimaryTerm wanted;
    private bool hadRemoteLink;
    private volatile bool hasFailed;

    private GuestFront(GuestEndpoint endpoint, INbdClientConnection client, long id, LinkUse first)
    {
        (this.endpoint, this.client, this.id, ticket) = (endpoint, client, id, first.Link.Cache.Ticket.GetValueOrDefault());
        (current, wanted, hadRemoteLink) = (first, first.Primary, IsRemote(first));
        errors = new(MayFailOverAsync, Node.Time);
        restores = new(Node.Time);
    }

    private GuestNode Node => endpoint.Node;

    /// <param name="isInHandshake">Any request then proves that the guest was alive after the admission.</param>
    /// <exception cref="IOException">The primary is unreachable, or refuses the guest.</exception>
    public static async Task<GuestFront> OpenAsync(
        GuestEndpoint endpoint, INbdClientConnection client, bool isInHandshake, CancellationToken token)
    {
        long id = endpoint.Node.NewId();
        PrimaryTerm primary = await endpoint.FindPrimaryAsync(token);
        GuestExportName name = GuestExportName.Parse(client.ExportName);
        PrimaryCache? former = endpoint.Node.Notes?.Find(endpoint.Volume.Uid, name.Token);
        PrimaryLink link = await endpoint.ConnectAsync(primary, id, name.Purpose, name.AsNewConnection, token);
        bool mayLackWrites = former is not null && (link.Cache.WasAcceptedSince(former) || link.Cache.HasGivenUpWritesSince(former));
        if (mayLackWrites)
        {
            // The next link decides, because only a link that resumes waits until the primary has recovered its writes.
            link.End("the guest has reconnected");
        }

        LinkUse first = new(link, primary) { IsProven = isInHandshake, Noted = mayLackWrites ? former : null };
        GuestFront front = new(endpoint, client, id, first);
        if (former is not null)
        {
            // The guest may not have flushed on its former connection, and the cache can still be lost.
            front.unflushed.Add();
        }

        endpoint.Fronts[id] = front;
        _ = Task.Run(() => front.FollowAsync(front.ending.Token), CancellationToken.None);
        return front;
    }

    /// <summary>Null unless this connection has that fencing token, and a request has stalled. Call it regularly.</summary>
    public StalledDisk? FindStall(long fencingToken) => ticket.Token == fencingToken && ages.StalledFor(Node.Time) >= StallTimeout
        ? new() { Uid = endpoint.Volume.Uid, LinkedTerm = current is { Link.HasEnded: false } use ? use.Primary.Term : 0 }
        : null;

    public void End()
    {
        lock (guard)
        {
            if (ended.Task.IsCompleted)
            {
                return;
            }

            // This comes first, because the next guest waits only until the requests complete here. The primary may still get them.
            if (hadRemoteLink)
            {
                endpoint.BeginNewGroup();
            }

            ended.SetResult();
        }

        endpoint.Fronts.TryRemove(id, out _);
        current.Link.End("the guest has disconnected");
        _ = ending.CancelAsync();
    }

    /// <summary>Closes the connection first, because the guest may reconnect and repeat a request that got no reply.</summary>
    private void Disconnect(string reason)
    {
        if (!ended.Task.IsCompleted)
        {
            Node.Log.GuestDisconnected(endpoint.Volume.Uid, Printable.Of(reason, VolumeStatus.MaxTextLength));
            client.Abort();
            End();
        }
    }

    /// <summary>
    /// Answers EIO from now on, because the guest's memory would contradict the disk. The connection stays open. Otherwise QEMU would
    /// reconnect and continue without an error.
    /// </summary>
    private void Fail(string reason)
    {
        if (!ended.Task.IsCompleted)
        {
            Node.Log.GuestFailed(endpoint.Volume.Uid, reason);
            hasFailed = true;
            End();
        }
    }

    private bool IsRemote(LinkUse use) => use.Primary.Node != Node.Name;

    private async Task FollowAsync(CancellationToken token)
    {
        try
        {
            while (true)
            {
                // A local primary notices by itself that it was replaced. A remote one may be frozen.
                LinkUse use = current;
                await WatchRecordAsync(use.Primary, use.Link.Ended, () => IsRemote(use) && ages.HasOldRequest(), token);
                use.Link.End("the record names another primary or term");
                await use.Link.DisposeAsync();
                await ReconnectAsync(use, token);
            }
        }
        catch (Exception e)
        {
            Disconnect(e.Message);
            await current.Link.DisposeAsync();
        }
    }

    /// <summary>Tries the same primary first, so that a link that was only cut needs no record.</summary>
    private async Task ReconnectAsync(LinkUse former, CancellationToken token)
    {
        for (TimeSpan pause = VolumeFront.FirstPause; ; pause = VolumeFront.Longer(pause))
        {
            await Task.Delay(pause, Node.Time, token);
            PrimaryTerm tried = wanted;
            if (await TryConnectAsync(tried, token) is { } link)
            {
                // An older record may have been read meanwhile.
                wanted = wanted.Term < tried.Term ? tried : wanted;
                Use(new(link, tried), former, await former.Link.Ended);
                return;
            }

            if (!endpoint.Follows)
            {
                throw new IOException("this node no longer serves the volume");
            }

            await ReadRecordAsync(token);
            pause = wanted == tried ? pause : TimeSpan.Zero;
        }
    }

    private async Task<PrimaryLink?> TryConnectAsync(PrimaryTerm primary, CancellationToken token)
    {
        using CancellationTokenSource left = CancellationTokenSource.CreateLinkedTokenSource(token);
        bool hasChanged = Volatile.Read(ref changesFencedIn) != 0;
        Task<PrimaryLink> opening = endpoint.ConnectAsync(primary, id, GuestPurpose.Resume, (ticket, hasChanged), left.Token);
        await WatchRecordAsync(primary, opening, () => endpoint.Follows, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await left.CancelAsync();
        await ((Task)opening).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return opening.IsCompletedSuccessfully ? await opening : null;
    }

    private void Use(LinkUse next, LinkUse former, string reason)
    {
        // It is unknown whether a guest had flushed on its former connection.
        PrimaryCache before = former.Noted ?? former.Link.Cache;
        bool mayLackWrites = former.Noted is not null
            ? next.Link.Cache.HasGivenUpWritesSince(before)
            : (unflushed.Exist || endpoint.Unflushed.Exist) && !next.Link.Cache.HasWritesOf(before);
        if (next.Link.Cache.WasAcceptedSince(before))
        {
            Fail("acknowledged writes may be lost, because a user has accepted a disk with accept-disk");
        }
        else if (next.Link.Cache.IsSuperseded)
        {
            Fail("a guest with a higher fencing token or a later connection on another node has replaced it, or the disk was reverted");
        }
        else if (mayLackWrites)
        {
            Fail($"writes that were not flushed may be lost, because the disk on {next.Primary.Node} lost power or failed");
        }

        lock (guard)
        {
            if (ended.Task.IsCompleted)
            {
                next.Link.End("the guest has disconnected");
            }

            hadRemoteLink |= IsRemote(next);
            current = next;
        }

        Interlocked.Exchange(ref linked, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
        if (next.Primary != former.Primary && !next.Link.HasEnded)
        {
            Node.Log.GuestFollowed(endpoint.Volume.Uid, next.Primary.Node, next.Primary.Term, reason);
        }
    }

    /// <summary>Returns when the work is done, or when the record names another primary or term.</summary>
    private async Task WatchRecordAsync(PrimaryTerm watched, Task work, Func<bool> isStalled, CancellationToken token)
    {
        while (wanted == watched && await Task.WhenAny(work, Task.Delay(VolumeFront.PollInterval, Node.Time, token)) != work)
        {
            token.ThrowIfCancellationRequested();
            if (isStalled())
            {
                await ReadRecordAsync(token);
            }
            else if (current is { Link.HasEnded: false } use)
            {
                restores.RefreshIfDue(use.Link, use.Primary.Term, async () => (await endpoint.ReadRecordAsync()).Record);
            }
        }
    }

    /// <summary>A higher term counts too, because the link may not have ended yet.</summary>
    private async Task<bool> MayFailOverAsync()
    {
        await Task.Delay(VolumeFront.PollInterval, Node.Time);
        return (await endpoint.ReadRecordAsync()).Record is not { } record
            || record.SecondaryState == SecondaryState.InSync || record.Term > current.Primary.Term;
    }

    /// <summary>
    /// No answer, or a term below that of the last link, changes nothing, because waiting is always safe. A term that was only read does
    /// not bind: if the record is lost before the promotion, the rebuilt one has the former term.
    /// </summary>
    private async Task ReadRecordAsync(CancellationToken token)
    {
        RecordAnswer answer = await endpoint.ReadRecordAsync().WaitAsync(token);
        LinkUse last = current;
        bool isOutdated = answer.Record is { } read && restores.NamesOutdatedCopy(read);
        if (answer.IsDeleted)
        {
            Disconnect("the volume was deleted");
        }
        else if (answer.Record is not { } record || record.Term < last.Primary.Term)
        {
            return;
        }
        else if (isOutdated || record.RollbackTerm > last.Primary.Term
            || (record.Term == last.Primary.Term && record.Primary != last.Primary.Node))
        {
            Fail("a failover may have discarded acknowledged writes");
        }
        else if (endpoint.RefusalBy(record) is { } refusal)
        {
            Disconnect(refusal);
        }
        else
        {
            wanted = new(record.Primary, record.Term);
        }
    }
}
