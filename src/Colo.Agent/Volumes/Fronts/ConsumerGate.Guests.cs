using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

// The links of NBD guests: one for each of their connections, on this node or another. See Guests/README.md.
internal sealed partial class ConsumerGate
{
    /// <summary>A node accepts 32 connections for a volume. Twice that allows for a live migration, and for links that were lost.</summary>
    private const int MaxRemoteGuests = 64;

    /// <summary>Above the tickets in the lineages of early releases, which are ticks of a clock.</summary>
    private const long FirstTicketNumber = 1L << 60;

    /// <summary>Enough for a new connection every second for half a year. It leaves 38 bits for the writes of the lineage.</summary>
    private const long TicketsPerOpen = 1L << 24;

    /// <summary>The caller then repeats its request, which may have to reach another primary.</summary>
    private static readonly TimeSpan ArrivalTimeout = TimeSpan.FromSeconds(1);

    private readonly List<GuestAdmission> guests = [];

    /// <summary>Each remote link has an export of its own. Together they count as one disk.</summary>
    private readonly ExportBudget remoteGuests = new();

    /// <summary>Takes effect at once. The replicas store it before the request that changed it.</summary>
    private GuestHistory history;

    /// <summary>The newest tickets that were issued, also those of guests that have not written.</summary>
    private GuestHistory issued;
    private TaskCompletionSource nextCommit = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long lastTicketNumber;
    private bool refusesGuests;
    private int isAbandoned;
    private int undrainedLocalLinks;

    private sealed class GuestAdmission(GuestTarget target, PrimaryCache cache)
    {
        public GuestTarget Target => target;

        public IoLimits? Limits => cache.Limits;

        public GuestTicket Ticket => cache.Ticket.GetValueOrDefault();

        /// <summary>The link only notifies the guest's node that the connection must fail.</summary>
        public bool IsSuperseded => cache.IsSuperseded;

        /// <summary>Cuts the link, and waits until its last request has ended.</summary>
        public Func<Task> CloseAsync { get; set; } = () => Task.CompletedTask;

        public TaskCompletionSource Cut { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }

    /// <summary>Any agent may connect its guests. Otherwise only the secondary's may.</summary>
    public bool AdmitsGuestsOfAllNodes { get; init; }

    /// <summary>Null if this primary no longer serves guests.</summary>
    public long? ServedTerm =>
        Volatile.Read(ref refusesGuests) || Volatile.Read(ref isClosed)
        || primary.Replica.ServeState is ServeState.Fenced or ServeState.Closed
            ? null
            : primary.Spec.Term;

    /// <summary>Connects a guest of this node.</summary>
    /// <exception cref="IOException">The guest is refused.</exception>
    public async Task<PrimaryLink> OpenLocalAsync(GuestTarget target, CancellationToken token)
    {
        PrimaryCache cache = WithTicket(await CheckAsync(target, token), target);
        GuestAdmission admission = new(target, cache);
        DirectLink link = new(disk.OpenClient(), cache, Metrics, fence => FenceAsync(admission, fence)) { Limits = () => limits };
        admission.CloseAsync = () =>
        {
            link.End("the primary closed the connection");
            return link.Drained;
        };
        _ = TrackUntilDrainedAsync(link, admission);
        try
        {
            await AdmitAsync(admission, token);
            return link;
        }
        catch
        {
            await link.DisposeAsync();
            throw;
        }
    }

    /// <summary>Returns the export for one link of a guest on another node. Its colo:checkpoint command is the fence.</summary>
    /// <exception cref="IOException">The guest is refused.</exception>
    public async Task<NbdExport> OpenRemoteAsync(GuestTarget target, CancellationToken token)
    {
        PrimaryCache cache = WithTicket(await CheckAsync(target, token), target) with { Limits = limits };
        GuestAdmission admission = new(target, cache);
        NbdExport export = new(target.ExportName, disk)
        {
            Description = cache.Description,
            DisconnectsOnShutdown = true,
            Access = new(),
            Budget = remoteGuests,
            Metrics = Metrics,
            Checkpoint = async argument => await FenceAsync(admission, GuestFence.Of(argument)) ? BlockStatus.Ok : BlockStatus.Shutdown,
            Open = async (_, aborted) =>
            {
                await AdmitAsync(admission, aborted);
                return disk.OpenClient();
            },
            Disconnected = _ => Forget(admission),
        };
        admission.CloseAsync = export.CloseAsync;
        return export;
    }

    /// <summary>Cuts the links of all guests for good, and waits for their running requests.</summary>
    public Task CloseGuestsAsync()
    {
        lock (guard)
        {
            refusesGuests = true;
            EvictGuestsLocked(_ => true);
            return evicted;
        }
    }

    /// <summary>True the first time that requests of this node's guests hang. Guests that reconnect use another primary.</summary>
    public bool TryAbandonGuests() => Volatile.Read(ref undrainedLocalLinks) > 0 && Interlocked.Exchange(ref isAbandoned, 1) == 0;

    private async Task TrackUntilDrainedAsync(DirectLink link, GuestAdmission admission)
    {
        Interlocked.Increment(ref undrainedLocalLinks);
        await link.Drained;
        Interlocked.Decrement(ref undrainedLocalLinks);
        Forget(admission);
    }

    private async Task<PrimaryCache> CheckAsync(GuestTarget target, CancellationToken token)
    {
        ReplicaSpec spec = primary.Spec;
        if (RefusalOfNode(target) is not null)
        {
            await ReadAsync(token);
        }

        string? refusal = RefusalOfNode(target)
            ?? (target.Primary.Term != spec.Term ? $"the replica on {node} has term {spec.Term}, not {target.Primary.Term}"

                // The guest's node has checked the guest's certificate against this name.
                : target.Volume != new VolumeId(spec.Namespace, spec.Name, spec.Uid) ? "the volume with this UID has another name"
                : target.Purpose == GuestPurpose.OpenOverTcp && !spec.GuestTcp ? "the volume is not served over TCP"
                : await RefusalOfGuestAsync(token));
        if (refusal is not null)
        {
            throw new IOException(refusal);
        }

        await (target.Purpose == GuestPurpose.AwaitHandOver ? AwaitHandOverAsync(target.Ticket.Token, token) : Task.CompletedTask);
        Task<bool> stored;
        lock (guard)
        {
            stored = target.Purpose switch
            {
                GuestPurpose.DropFollower => DropFollowerLocked(target.Ticket.Token, token),
                GuestPurpose.HandOver or GuestPurpose.AwaitHandOver => HandOverLocked(target.Ticket.Token, token),
                _ => StoreRevocationsLocked(),
            };
        }

        if (!await stored.WaitAsync(token))
        {
            throw new IOException("it no longer serves the volume");
        }

        if (target.Purpose != GuestPurpose.Resume)
        {
            return CurrentCache();
        }

        Task<PrimaryCache?> cache;
        lock (guard)
        {
            RequireServingLocked();
            cache = describing ??= primary.Replica.RunOrStopAsync(DescribeCacheAsync);
        }

        return await cache.WaitAsync(token) ?? throw new IOException("it no longer serves the volume");
    }

    private Task<bool> DropFollowerLocked(long fencingToken, CancellationToken token) => fencingToken == history.Token
        ? throw new IOException($"the VM with fencing token {fencingToken} has taken over")
        : CommitLocked(new() { DroppedFollower = fencingToken }, token);

    private Task<bool> HandOverLocked(long fencingToken, CancellationToken token) =>
        fencingToken != history.Token && fencingToken <= history.DroppedFollower
            ? throw new IOException($"the migration to the VM with fencing token {fencingToken} was cancelled")
            : CommitLocked(new() { Token = fencingToken }, token);

    private async Task AwaitHandOverAsync(long fencingToken, CancellationToken token)
    {
        Task next;
        lock (guard)
        {
            next = history.Token == fencingToken ? Task.CompletedTask : nextCommit.Task;
        }

        await next.WaitAsync(ArrivalTimeout, time, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        lock (guard)
        {
            if (history.Token != fencingToken)
            {
                throw new IOException($"the disk was not handed over to the VM with fencing token {fencingToken}");
            }
        }
    }

    /// <summary>A VM continues after this answer, so the next primary must know the change too.</summary>
    private Task<bool> CommitLocked(GuestHistory change, CancellationToken token)
    {
        GuestHistory next = history = history.With(change);
        EvictSupersededLocked();
        nextCommit.SetResult();
        nextCommit = new(TaskCreationOptions.RunContinuationsAsynchronously);
        return Task.Run(() => primary.Replica.CommitGuestsAsync(next, token), CancellationToken.None);
    }

    private void BeginHistory()
    {
        history = primary.Replica.Lineage.Guests;

        // Each open of a primary writes its lineage, so the next open begins above the tickets of this one.
        long written = history.Newest is { Ticket: var newest } && newest.Term == primary.Spec.Term ? newest.Number : 0;
        lastTicketNumber = Math.Max(written, FirstTicketNumber + (primary.Before.Writes * TicketsPerOpen));

        // Unless the volume is new, a guest on any node may hold a ticket of an earlier primary.
        bool isNew = primary is { Spec.Term: 1, Before.Writes: 0 };
        issued = isNew ? default : new(new(Node: "", new(primary.Spec.Term, lastTicketNumber)), OfOtherNode: null, Token: 0);
    }

    private PrimaryCache WithTicket(PrimaryCache cache, GuestTarget target)
    {
        lock (guard)
        {
            cache = cache with
            {
                // After a fill, the first rise may be a guest's own.
                PodUses = history.RevokedBelow > 0 || (Known?.Fill is null && !primary.HasFill()) ? history.RevokedBelow : null,
                FillRound = Math.Max(primary.FillRound(), Known?.Fill?.Round ?? 0),
            };
            if (target.Purpose == GuestPurpose.Resume)
            {
                // Only a later state of this disk can have issued such a ticket. So the disk was restored, and the guest must not continue.
                bool isRestored = target.Ticket.Term == primary.Spec.Term && target.Ticket.Number > lastTicketNumber;
                return cache with { Ticket = target.Ticket, IsSuperseded = isRestored || history.Supersedes(target.Node, target.Ticket) };
            }

            long fencingToken = target.Ticket.Token;
            if (fencingToken > 0 && fencingToken < history.Token)
            {
                throw new IOException($"the fencing token {fencingToken} is outdated: a guest has used {history.Token}");
            }

            if (target.Purpose == GuestPurpose.OpenAfterTakeover && fencingToken != history.Token)
            {
                throw new IOException($"the VM with fencing token {fencingToken} does not follow, and did not take over");
            }

            GuestTicket ticket = new(primary.Spec.Term, ++lastTicketNumber, fencingToken);
            issued = issued.With(new(new(target.Node, ticket), OfOtherNode: null, Token: 0));
            return cache with
            {
                Ticket = ticket,
                AwaitsHandover = target.Purpose == GuestPurpose.OpenIncoming && fencingToken != history.Token,
            };
        }
    }

    private string? RefusalOfNode(GuestTarget target) =>
        target.Node == node ? null
        : Known is { } record ? GuestRefusal.OfNode(record, target.Node, AdmitsGuestsOfAllNodes)
        : $"the primary on {node} has not read the record yet";

    private void RequireServingLocked()
    {
        // A revert may have begun during the handshake.
        string? refusal = ServedTerm is null ? $"node {node} no longer serves the volume"
            : primary.AwaitsFill() ? FilledExports.Refusal
            : GuestRefusal.ByConsumers(Known);
        if (refusal is not null)
        {
            throw new IOException(refusal);
        }
    }

    /// <summary>Replaces the former link of the same connection. Also cuts the guests of nodes that have lost their replica.</summary>
    private Task AdmitAsync(GuestAdmission admission, CancellationToken token)
    {
        lock (guard)
        {
            RequireServingLocked();
            GuestTarget target = admission.Target;
            if (!admission.IsSuperseded && history.Supersedes(target.Node, admission.Ticket))
            {
                throw new IOException("another guest has replaced this one during the handshake");
            }

            if (target.Node != node && admission.Limits != limits)
            {
                throw new IOException("the volume's limits have changed during the handshake");
            }

            // The history lacks this writer if it had no guest to replace.
            if (target.HasChanged && !admission.IsSuperseded)
            {
                GuestHistory before = history;
                AddToHistoryLocked(admission, isWriter: true);
                GuestHistory after = history;
                if (after != before)
                {
                    // No request waits for this, because the guest's changes are on the disk already.
                    _ = Task.Run(() => primary.Replica.AddGuestsAsync(after), CancellationToken.None);
                }
            }

            EvictGuestsLocked(
                other => (other.Target.Node, other.Target.Connection) == (target.Node, target.Connection)
                    || RefusalOfNode(other.Target) is not null);
            if (target.Node != node && guests.Count(other => other.Target.Node != node) >= MaxRemoteGuests)
            {
                throw new IOException($"the volume has {MaxRemoteGuests} connections from other nodes, which is its limit");
            }

            Used?.Invoke();
            guests.Add(admission);
            return evicted.WaitAsync(token);
        }
    }

    /// <summary>Cuts the links of all other groups and waits for their requests. False if the caller's own link was cut.</summary>
    private async Task<bool> FenceAsync(GuestAdmission caller, GuestFence fence)
    {
        Task replaced;
        GuestHistory known;
        lock (guard)
        {
            if (!guests.Contains(caller) || caller.IsSuperseded)
            {
                return false;
            }

            AddToHistoryLocked(caller, fence.IsForChange);
            known = history;
            EvictGuestsLocked(other => other != caller && (other.Target.Node, other.Target.Group) != (caller.Target.Node, fence.Group));
            replaced = evicted;
        }

        Task<bool> stored = fence.IsForChange || caller.Ticket.Token > 0 ? primary.Replica.AddGuestsAsync(known) : Task.FromResult(true);

        // Another fence may cut the caller, and wait for this request.
        await Task.WhenAny(Task.WhenAll(replaced, stored), caller.Cut.Task);
        return !caller.Cut.Task.IsCompleted && await stored;
    }

    /// <summary>Cuts the links that the guest supersedes. Their connections fail when they resume.</summary>
    private void AddToHistoryLocked(GuestAdmission guest, bool isWriter)
    {
        // A record that was restored can have a lower term than a ticket. That must not keep new guests out.
        WritingGuest? writer = isWriter && guest.Ticket.Term <= primary.Spec.Term && MayReplaceAnotherLocked(guest)
            ? new(guest.Target.Node, guest.Ticket)
            : null;
        history = history.With(new(writer, OfOtherNode: null, guest.Ticket.Token));
        EvictSupersededLocked();
    }

    private void EvictSupersededLocked() =>
        EvictGuestsLocked(other => !other.IsSuperseded && history.Supersedes(other.Target.Node, other.Ticket));

    /// <summary>False if the history already stops every guest of another node. That spares most connections two syncs.</summary>
    private bool MayReplaceAnotherLocked(GuestAdmission writer)
    {
        string own = writer.Target.Node;
        return (issued.Newest?.Node == own ? issued.OfOtherNode : issued.Newest) is { } other
            && !(history.Newest is { } known && known.Node == own && known.Ticket.Token == writer.Ticket.Token
                && known.Ticket.IsNewerThan(other.Ticket));
    }

    private void EvictGuestsLocked(Predicate<GuestAdmission> isReplaced)
    {
        foreach (GuestAdmission admission in guests.FindAll(isReplaced))
        {
            guests.Remove(admission);
            admission.Cut.SetResult();
            evicted = Task.WhenAll(evicted, primary.Replica.RunOrStopAsync(admission.CloseAsync));
        }
    }

    private void Forget(GuestAdmission admission)
    {
        lock (guard)
        {
            guests.Remove(admission);
        }
    }
}
