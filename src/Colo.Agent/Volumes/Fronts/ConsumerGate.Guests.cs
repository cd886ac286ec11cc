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

    private readonly List<GuestAdmission> guests = [];

    /// <summary>Each remote link has an export of its own. Together they count as one disk.</summary>
    private readonly ExportBudget remoteGuests = new();
    private bool refusesGuests;
    private int isAbandoned;

    private sealed class GuestAdmission(GuestTarget target, PrimaryCache cache)
    {
        public GuestTarget Target => target;

        public GuestTicket Ticket => cache.Ticket.GetValueOrDefault();

        /// <summary>The link only tells the guest's node that the connection must fail.</summary>
        public bool IsSuperseded => cache.IsSuperseded;

        /// <summary>Cuts the link, and waits until its last request has ended.</summary>
        public Func<Task> CloseAsync { get; set; } = () => Task.CompletedTask;

        public TaskCompletionSource Cut { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }

    /// <summary>Any agent may connect its guests. Otherwise only the secondary's may.</summary>
    public bool AdmitsGuestsOfAllNodes { get; init; }

    public GuestWriters Writers { get; init; }

    /// <summary>Null if this primary no longer serves guests.</summary>
    public long? ServedTerm =>
        Volatile.Read(ref refusesGuests) || Volatile.Read(ref isClosed)
        || primary.Replica.ServeState is ServeState.Fenced or ServeState.Closed
            ? null
            : primary.Spec.Term;

    public static string? RefusalByConsumers(VolumeRecord? record) => record is { Consumers: [_, ..] consumers }
        ? $"the volume is in use as a block device on {string.Join(" and ", consumers.Select(c => c.Node))}. "
            + "Stop the pods that use it first"
        : null;

    public static string? RefusalOfGuestNode(VolumeRecord record, string guestNode, bool admitsAll) =>
        admitsAll || guestNode == record.Primary || guestNode == record.Secondary
            ? null
            : $"node {guestNode} has no replica of the volume. Connect on {record.Primary}, or start the agents with --guest-nodes all";

    /// <summary>Connects a guest of this node.</summary>
    /// <exception cref="IOException">The guest is refused.</exception>
    public async Task<PrimaryLink> OpenLocalAsync(GuestTarget target, CancellationToken token)
    {
        PrimaryCache cache = WithTicket(await CheckAsync(target, token), target);
        GuestAdmission admission = new(target, cache);
        DirectLink link = new(disk.OpenClient(), cache, Metrics, fence => FenceAsync(admission, fence));
        admission.CloseAsync = () =>
        {
            link.End("the primary closed the connection");
            return link.Drained;
        };
        _ = link.Drained.ContinueWith(_ => Forget(admission), CancellationToken.None, TaskContinuationOptions.None, TaskScheduler.Default);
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
        PrimaryCache cache = WithTicket(await CheckAsync(target, token), target);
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

    /// <summary>True the first time. Guests that have reconnected since then use another primary.</summary>
    public bool TryAbandonGuests() => Interlocked.Exchange(ref isAbandoned, 1) == 0;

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
                : target.Volume != new GuestVolume(spec.Namespace, spec.Name, spec.Uid) ? "the volume with this UID has another name"
                : target.Purpose == GuestPurpose.OpenOverTcp && !spec.GuestTcp ? "the volume is not served over TCP"
                : await RefusalOfGuestAsync(token));
        if (refusal is not null)
        {
            throw new IOException(refusal);
        }

        if (target.Purpose != GuestPurpose.Resume)
        {
            return CurrentCache();
        }

        Task<PrimaryCache?> cache;
        lock (guard)
        {
            RequireServingLocked();
            cache = describing ??= Task.Run(DescribeCacheAsync, CancellationToken.None);
        }

        return await cache.WaitAsync(token) ?? throw new IOException("it no longer serves the volume");
    }

    private PrimaryCache WithTicket(PrimaryCache cache, GuestTarget target)
    {
        lock (guard)
        {
            GuestTicket ticket = target.Purpose == GuestPurpose.Resume ? target.Ticket : Writers.NewTicket();
            return cache with { Ticket = ticket, IsSuperseded = Writers.Supersede(target.Node, ticket) };
        }
    }

    private string? RefusalOfNode(GuestTarget target) =>
        target.Node == node ? null
        : Known is { } record ? RefusalOfGuestNode(record, target.Node, AdmitsGuestsOfAllNodes)
        : $"the primary on {node} has not read the record yet";

    private void RequireServingLocked()
    {
        if ((ServedTerm is null ? $"node {node} no longer serves the volume" : RefusalByConsumers(Known)) is { } refusal)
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
            if (!admission.IsSuperseded && Writers.Supersede(target.Node, admission.Ticket))
            {
                throw new IOException("a guest on another node has changed the disk during the handshake");
            }

            if (target.HasChanged)
            {
                AddWriterLocked(admission);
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
        lock (guard)
        {
            if (!guests.Contains(caller))
            {
                return false;
            }

            if (fence.IsForChange)
            {
                AddWriterLocked(caller);
            }

            EvictGuestsLocked(other => other != caller && (other.Target.Node, other.Target.Group) != (caller.Target.Node, fence.Group));
            replaced = evicted;
        }

        // Another fence may cut the caller, and wait for this request.
        await Task.WhenAny(replaced, caller.Cut.Task);
        return !caller.Cut.Task.IsCompleted;
    }

    /// <summary>Cuts the links that the writer supersedes. Their connections fail when they resume.</summary>
    private void AddWriterLocked(GuestAdmission writer)
    {
        evicted = Task.WhenAll(evicted, Writers.AddAsync(writer.Target.Node, writer.Ticket));
        EvictGuestsLocked(other => !other.IsSuperseded && Writers.Supersede(other.Target.Node, other.Ticket));
    }

    private void EvictGuestsLocked(Predicate<GuestAdmission> isReplaced)
    {
        foreach (GuestAdmission admission in guests.FindAll(isReplaced))
        {
            guests.Remove(admission);
            admission.Cut.SetResult();
            evicted = Task.WhenAll(evicted, Task.Run(admission.CloseAsync));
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
