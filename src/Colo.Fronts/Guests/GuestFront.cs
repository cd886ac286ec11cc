using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Fronts;

/// <summary>
/// The front of one NBD connection. It uses a link only after its guest has proven to be alive, and has fenced the other guests.
/// Colo.Agent/Volumes/Guests/README.md explains why no request of a dead guest lands later. The NBD server has validated each request.
/// </summary>
public sealed class GuestFront : Front, IClientDevice
{
    /// <summary>A failover takes less time, so it does not count as a stall.</summary>
    private static readonly TimeSpan StallTimeout = TimeSpan.FromSeconds(10);

    private readonly long id;
    private readonly GuestTicket ticket;
    private readonly GuestEndpoint endpoint;
    private readonly INbdClientConnection client;
    private readonly SemaphoreSlim preparing = new(1);

    /// <summary>Null if the guest has a fencing token.</summary>
    private ConnectionNotes.Entry? note;

    /// <summary>The guest was alive after the primary had admitted this link.</summary>
    private PrimaryLink? proven;

    /// <summary>The last terms in which this connection has fenced other guests: before any request, and before a change.</summary>
    private long readsFencedIn;
    private long changesFencedIn;

    /// <summary>The guest has reconnected, and the link that decides whether it may continue has not opened yet.</summary>
    private bool isInDoubt;
    private volatile bool hadRemoteLink;

    /// <summary>The guest is the target of a migration, and the disk still belonged to the source when it connected.</summary>
    private bool isIncoming;
    private string lastLoss = "";

    private GuestFront(GuestEndpoint endpoint, INbdClientConnection client, long id, GuestTicket ticket)
        : base(endpoint.Node.Time, endpoint.Unflushed, endpoint.Limiter) =>
        (this.endpoint, this.client, this.id, this.ticket) = (endpoint, client, id, ticket);

    public override long LengthBytes => endpoint.Export.Device.LengthBytes;

    public override DeviceCapabilities Capabilities => endpoint.Export.Device.Capabilities;

    protected override bool Follows => endpoint.Follows;

    private GuestNode Node => endpoint.Node;

    /// <param name="isInHandshake">Any request then proves that the guest was alive after the admission.</param>
    /// <exception cref="IOException">The primary is unreachable, or refuses the guest.</exception>
    public static async Task<GuestFront> OpenAsync(
        GuestEndpoint endpoint, INbdClientConnection client, bool isInHandshake, CancellationToken token)
    {
        long id = endpoint.Node.NewId();
        PrimaryTerm primary = await endpoint.FindPrimaryAsync(token);
        GuestExportName name = GuestExportName.Parse(client.ExportName);
        ConnectionNotes.Entry? note = name.Token == 0 ? endpoint.Node.ConnectionNotes?.Open(endpoint.Volume.Uid, id, client) : null;
        GuestNote? former = note?.Former ?? endpoint.Node.Notes?.Find(endpoint.Volume.Uid, name.Token);
        VolumeRecord? record = former is null ? null : await endpoint.RecordSinceAsync(former.Term, primary, token);
        PrimaryLink link = await endpoint.ConnectAsync(primary, id, name.Purpose, name.AsNewConnection, token);

        // A token orders the guests. Without one, a guest keeps its ticket, so that it does not replace its own successor.
        // A ticket is valid for one node.
        GuestTicket? formerTicket = note?.Former?.Endpoint == endpoint.Node.Name ? note.Former.Cache.Ticket : null;
        bool isInDoubt = former is { Cache: var used }
            && (name.Token == 0 || link.Cache.WasAcceptedSince(used) || link.Cache.HasGivenUpWritesSince(used));
        GuestFront front = new(endpoint, client, id, formerTicket ?? link.Cache.Ticket.GetValueOrDefault())
        {
            note = note,
            proven = isInHandshake ? link : null,
            isInDoubt = isInDoubt,
            isIncoming = link.Cache.AwaitsHandover,
            hadRemoteLink = primary.Node != endpoint.Node.Name,
        };
        if (former is not null)
        {
            front.Resume(new(primary, isInDoubt ? former.Cache : link.Cache));
        }

        endpoint.Fronts[id] = front;
        if (former?.Objection(primary, link.Cache, record) is { } objection)
        {
            front.Fail(objection);
            link.End(objection);
        }
        else if (isInDoubt)
        {
            // The next link decides, because only a link that resumes waits until the primary has recovered its writes.
            link.End("the guest has reconnected");
        }

        _ = front.RunAsync(new(link, primary));
        return front;
    }

    /// <summary>Null unless this connection has that fencing token, and a request has stalled. Call it regularly.</summary>
    public StalledDisk? FindStall(long fencingToken) => ticket.Token == fencingToken && StalledFor() >= StallTimeout
        ? new() { Uid = endpoint.Volume.Uid, LinkedTerm = LiveLink?.Primary.Term ?? 0 }
        : null;

    public void End()
    {
        End(BlockStatus.Shutdown, "the guest has disconnected");
        note?.Close();
    }

    /// <summary>QEMU reads a disk when it starts, and flushes it when it exits. Either request would fence the source.</summary>
    protected override ValueTask<BlockStatus> Execute(in FrontRequest request) =>
        isIncoming && endpoint.HandedOverTo != ticket.Token ? new(BlockStatus.NotPermitted) : base.Execute(request);

    protected override Task<RecordAnswer> ReadRecordAsync(CancellationToken token) => endpoint.ReadRecordAsync().WaitAsync(token);

    protected override string? Admit(VolumeRecord record)
    {
        string? refusal = endpoint.RefusalBy(record);
        if (refusal is not null)
        {
            Disconnect(refusal);
        }

        return refusal;
    }

    protected override async Task<PrimaryLink> ConnectAsync(PrimaryTerm primary, CancellationToken token)
    {
        try
        {
            return await endpoint.ConnectAsync(primary, id, GuestPurpose.Resume, (ticket, Volatile.Read(ref changesFencedIn) != 0), token);
        }
        catch (Exception) when (!Follows)
        {
            Disconnect("this node no longer serves the volume");
            throw;
        }
    }

    /// <summary>It is unknown whether the guest had flushed on its former connection, and how many lives ago that was.</summary>
    protected override bool MayLackWrites(PrimaryCache next, PrimaryCache former) =>
        isInDoubt ? next.HasGivenUpWritesSince(former) : base.MayLackWrites(next, former);

    protected override Task AcceptAsync(LinkUse next, UsedDisk? former)
    {
        if (note is not null && former is { Cache: var used } && next.Link.Cache.WasOverwrittenSince(used))
        {
            // Without a link, the primary did not count this guest as a user.
            Fail(GuestNote.Overwritten);
            return Task.CompletedTask;
        }

        isInDoubt = false;
        note?.Write(new(next.Link.Cache, next.Primary.Term, Node.Name), isChange: false);
        hadRemoteLink |= next.Primary.Node != Node.Name;
        if (next.Primary != former?.Primary)
        {
            Node.Log.GuestFollowed(endpoint.Volume.Uid, next.Primary.Node, next.Primary.Term, lastLoss);
        }

        return Task.CompletedTask;
    }

    protected override async Task PrepareAsync(LinkUse use, bool isChange)
    {
        await preparing.WaitAsync();
        try
        {
            if (!use.Link.HasEnded && await TryProveAsync(use.Link))
            {
                await FenceAsync(use, isChange);
            }
        }
        finally
        {
            preparing.Release();
        }
    }

    protected override ValueTask<BlockStatus> AnswerAsync(NbdOperation operation, BlockStatus error) => error switch
    {
        // A discard is a hint. The disk of the next primary may lack it.
        BlockStatus.NotSupported when operation == NbdOperation.Trim => new(BlockStatus.Ok),
        BlockStatus.NotSupported or BlockStatus.Shutdown => new(error),
        _ => endpoint.FailAsync(client, error),
    };

    /// <summary>A local primary has the guest's own buffers. It notices by itself that it was replaced.</summary>
    protected override bool CanAbandon(PrimaryTerm primary) => primary.Node != Node.Name;

    /// <summary>The connection stays open. Otherwise QEMU would reconnect, and continue on a disk that contradicts its memory.</summary>
    protected override void Fail(string reason)
    {
        if (End(BlockStatus.IoError, reason))
        {
            Node.Log.GuestFailed(endpoint.Volume.Uid, reason);
            note?.ExplainFailure();
        }
    }

    protected override void OnDeleted() => Disconnect("the volume was deleted");

    protected override void OnLinkLost(PrimaryTerm primary, string reason) => lastLoss = reason;

    protected override void OnEnding()
    {
        // The next guest waits only until the requests complete here. The primary may still get them.
        if (hadRemoteLink)
        {
            endpoint.BeginNewGroup();
        }

        endpoint.Fronts.TryRemove(id, out _);
    }

    /// <summary>Closes the connection first, because the guest may reconnect and repeat a request that got no reply.</summary>
    private void Disconnect(string reason)
    {
        if (Outcome is null)
        {
            Node.Log.GuestDisconnected(endpoint.Volume.Uid, Printable.Of(reason, VolumeStatus.MaxTextLength));
            client.Abort();
            End();
        }
    }

    /// <summary>The former link may have been cut because the guest is dead and its successor has begun.</summary>
    private async Task<bool> TryProveAsync(PrimaryLink link)
    {
        if (proven != link)
        {
            Task<bool> isAlive = client.ProveAliveAsync().WaitAsync(Ended);
            await ((Task)isAlive).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (!isAlive.IsCompletedSuccessfully || !await isAlive)
            {
                Disconnect("the guest failed the liveness probe");
                return false;
            }
        }

        proven = link;
        return true;
    }

    /// <summary>Has the primary cut the links of other guests, which may be dead. Once a term, or two guests would never stop.</summary>
    private async Task FenceAsync(LinkUse use, bool isChange)
    {
        long term = use.Primary.Term;
        if ((isChange ? changesFencedIn : readsFencedIn) != term)
        {
            if (!await use.Link.FenceAsync(new(endpoint.Group, isChange)))
            {
                use.Link.End("another guest has connected");
                return;
            }

            (readsFencedIn, changesFencedIn) = (term, isChange ? term : changesFencedIn);
        }

        GuestNote used = new(use.Link.Cache, term, Node.Name);
        note?.Write(used, isChange);
        if (!use.MayRead)
        {
            Node.Notes?.Write(endpoint.Volume.Uid, used);
        }

        (use.MayRead, use.MayChange) = (true, changesFencedIn == term);
    }
}
