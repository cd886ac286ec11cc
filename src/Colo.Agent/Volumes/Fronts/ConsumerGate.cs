using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// Decides who may use one open primary: the consumers that the record names, or plain NBD guests if it names none. Before it admits a
/// front, it closes the connections that the front replaces and waits until their last request has ended.
/// </summary>
/// <remarks>
/// The gate reads the record only if the newest one that it knows would refuse the caller, or names two consumers. That is safe, because a
/// successor is admitted only by a record that no longer names its predecessor. A new gate knows no record from before its primary was
/// opened.
/// </remarks>
internal sealed partial class ConsumerGate
{
    /// <summary>Limits the load that refused callers put on the API server.</summary>
    private static readonly TimeSpan ShortestReadInterval = TimeSpan.FromMilliseconds(100);

    /// <summary>How long after the open a guest's handshake waits for the record. After that, its requests wait instead.</summary>
    private static readonly TimeSpan FirstRecordTimeout = TimeSpan.FromSeconds(1);

    private readonly ServedPrimary primary;
    private readonly IMultiClientDevice disk;
    private readonly string node;
    private readonly IClientDevice ownClient;
    private readonly TimeProvider time;
    private readonly Task firstRecord;
    private readonly SemaphoreSlim reading = new(1);
    private readonly Lock guard = new();
    private readonly List<Admission> admissions = [];

    /// <summary>Completes when every connection that the gate has closed so far has no request left.</summary>
    private Task evicted = Task.CompletedTask;
    private volatile VolumeRecord? lastRead;
    private volatile string? readFailure;
    private volatile IoLimits? limits;
    private Task<PrimaryCache?>? describing;
    private Task<bool> storedRevocations = Task.FromResult(true);
    private long readAt;
    private bool isClosed;

    /// <param name="disk">The primary's replica. The simulator wraps it in its checks.</param>
    public ConsumerGate(ServedPrimary primary, IMultiClientDevice disk, string node, TimeProvider time)
    {
        (this.primary, this.disk, this.node, this.time) = (primary, disk, node, time);
        limits = primary.Spec.Settings.Limits;
        BeginHistory();
        ownClient = primary.Replica.OpenOwnClient();
        firstRecord = Task.WhenAny(primary.Replica.Confirmed, Task.Delay(FirstRecordTimeout, time));
    }

    /// <summary>A consumer has an export if it is on another node, and a link if it is on this one.</summary>
    private sealed record Admission(string Node, long Token, NbdExport? Export, LocalLink? Link);

    public string Uid => primary.Spec.Uid;

    /// <summary>Counts the requests of guests and consumers.</summary>
    public NbdExportMetrics Metrics { get; } = new();

    /// <summary>Gives each local link a <see cref="LinkThread"/>. The simulator turns this off to stay deterministic.</summary>
    public bool UsesThreads { get; init; } = true;

    /// <summary>Called before the first request of each guest or consumer.</summary>
    public Action? Used { get; set; }

    public int Connections
    {
        get
        {
            lock (guard)
            {
                return guests.Count + readers.Count + admissions.Sum(a => a.Export?.Connections.Count ?? (a.Link!.HasEnded ? 0 : 1));
            }
        }
    }

    private VolumeRecord? Known => Newer(primary.Replica.Record, lastRead);

    /// <summary>Connects the front of this node, and ends its former link.</summary>
    /// <exception cref="IOException">The front is refused.</exception>
    public async Task<PrimaryLink> OpenLocalAsync(FrontTarget target, CancellationToken token)
    {
        PrimaryCache cache = await CheckAsync(target, token);
        LocalLink link;
        Task replaced;
        lock (guard)
        {
            RequireNamedLocked(target);
            EvictLocked(a => a.Node == target.Consumer);
            link = new(disk.OpenClient(), cache, Metrics, UsesThreads ? new() : null) { Limits = () => limits };
            AdmitLocked(new(target.Consumer, target.Token, Export: null, link));
            replaced = evicted;
        }

        try
        {
            await replaced.WaitAsync(token);
            return link;
        }
        catch (OperationCanceledException)
        {
            await link.DisposeAsync();
            throw;
        }
    }

    /// <summary>Returns the export of a front on another node. Each connection to it replaces the ones before it.</summary>
    /// <exception cref="IOException">The front is refused.</exception>
    public async Task<NbdExport> OpenRemoteAsync(FrontTarget target, CancellationToken token)
    {
        PrimaryCache cache = await CheckAsync(target, token);
        NbdExport? export;
        Task replaced;
        lock (guard)
        {
            RequireNamedLocked(target);
            EvictLocked(a => a.Node == target.Consumer && a.Export is null);
            export = admissions.Find(a => a.Node == target.Consumer)?.Export;
            if (export is null)
            {
                export = new(ConsumerGates.ExportNameOf(target), disk)
                {
                    Description = (cache with { Limits = limits }).Description,
                    DisconnectsOnShutdown = true,
                    Access = new(),
                    Connected = _ => Used?.Invoke(),
                    Metrics = Metrics,
                };
                AdmitLocked(new(target.Consumer, target.Token, export, Link: null));
            }

            replaced = evicted;
        }

        await replaced.WaitAsync(token);
        return export;
    }

    /// <summary>Returns why a plain NBD guest may not connect, or null.</summary>
    public async ValueTask<string?> RefusalOfGuestAsync(CancellationToken token)
    {
        if (IsReadOnly)
        {
            return ReadOnlyRefusal;
        }

        await firstRecord.WaitAsync(token);
        if (Known is { Consumers.Count: > 0 } or { AwaitsFill: true } || primary.AwaitsFill())
        {
            await ReadAsync(token);
        }

        if (primary.AwaitsFill())
        {
            return FilledExports.Refusal;
        }

        Task replaced;
        lock (guard)
        {
            if (GuestRefusal.ByConsumers(Known) is { } refusal)
            {
                return refusal;
            }

            EvictLocked(_ => true);
            replaced = evicted;
        }

        await replaced.WaitAsync(token);
        return null;
    }

    /// <summary>Returns why another volume may not copy this one now. Null if it is filled and nothing can be writing to it.</summary>
    public async Task<string?> RefusalOfCopyAsync(CancellationToken token)
    {
        await ReadAsync(token);
        lock (guard)
        {
            EvictRevokedLocked(Known);
            bool isInUse = Known is not { Consumers.Count: 0 } || guests.Count > 0 || !evicted.IsCompleted
                || admissions.Exists(a => a.Export?.Connections.Count > 0 || a.Link is { Drained.IsCompleted: false });
            return primary.AwaitsFill() ? FilledExports.Refusal
                : isInUse ? "it is in use. Stop the pod or guest that uses it, and the copy starts"
                : null;
        }
    }

    /// <summary>The fronts of other nodes get the limits in their handshake, so they must connect again.</summary>
    public void Limit(IoLimits? next)
    {
        lock (guard)
        {
            if (next != limits)
            {
                limits = next;
                EvictLocked(admission => admission.Export is not null);
                EvictGuestsLocked(guest => guest.Target.Node != node);
            }
        }
    }

    /// <summary>Cuts the connections of all fronts. They may connect again.</summary>
    public void Disconnect()
    {
        lock (guard)
        {
            EvictLocked(_ => true);
            EvictReadersLocked();
        }
    }

    /// <summary>Cuts the fronts for good and waits for their running requests. Fronts repeat requests, so they need no drain.</summary>
    public Task CloseAsync()
    {
        lock (guard)
        {
            isClosed = true;
            EvictLocked(_ => true);
            EvictReadersLocked();
            return Task.WhenAll(evicted, Task.Run(ownClient.End), describing ?? Task.CompletedTask);
        }
    }

    /// <summary>The waits that come before an admission. The record may change meanwhile, so the caller checks it again.</summary>
    private async Task<PrimaryCache> CheckAsync(FrontTarget target, CancellationToken token)
    {
        if (target.Term != primary.Spec.Term)
        {
            throw new IOException($"its replica has term {primary.Spec.Term}, not {target.Term}");
        }

        // A front that shares the volume reconnects to have a revoked consumer cut off. So an older record must not admit it.
        bool isShared = Known is { Consumers.Count: > 1 };
        if (isShared || RefusalOf(target, Known) is not null)
        {
            await ReadAsync(token);
        }

        if (isShared && readFailure is { } failure)
        {
            throw new IOException($"it cannot read the record ({failure})");
        }

        Task<PrimaryCache?> cache;
        Task<bool> stored;
        lock (guard)
        {
            RequireNamedLocked(target);
            stored = StoreRevocationsLocked();
            cache = describing ??= primary.Replica.RunOrStopAsync(DescribeCacheAsync);
        }

        return await stored.WaitAsync(token) && await cache.WaitAsync(token) is { } described
            ? described
            : throw new IOException("it no longer serves the volume");
    }

    /// <summary>Both copies store which tokens have a successor, so that a restored record cannot admit them again.</summary>
    private Task<bool> StoreRevocationsLocked()
    {
        // The first guest after a fill stores the revision too, so that a restored record cannot start that fill again.
        long lowest = Known switch
        {
            { Consumers: [_, ..] consumers } => consumers.Min(c => c.Token),
            { Fill.State: FillState.Complete } filled when history.RevokedBelow == 0 => filled.Revision,
            _ => 0,
        };
        if (lowest > history.RevokedBelow)
        {
            GuestHistory next = history = history with { RevokedBelow = lowest };
            storedRevocations = Task.Run(() => primary.Replica.AddGuestsAsync(next));
        }

        return storedRevocations;
    }

    /// <summary>
    /// A primary that has lost its cache copies the lost writes back, if its secondary is still in sync. A flush waits until that is done
    /// or given up. Returns null if the primary ends first, because a failover may then save the writes.
    /// </summary>
    private async Task<PrimaryCache?> DescribeCacheAsync()
    {
        LineageRecord before = primary.Before;
        string lostLife = before.Life != primary.Life ? before.Life
            : before is { MayMissWrites: true, Attached: true } ? before.LostLife
            : "";
        return lostLife.Length == 0 ? CurrentCache() : await ownClient.FlushAsync() switch
        {
            BlockStatus.Shutdown => null,
            BlockStatus.Ok when primary.Replica is { HasRecopied: true } or { AttachedMode: AttachMode.Recopy or AttachMode.None } =>
                CurrentCache() with { RecoveredLife = lostLife },
            _ => CurrentCache(),
        };
    }

    /// <summary>Writes that are not copied back yet count as lost, because a link never gets a second description.</summary>
    private PrimaryCache CurrentCache() => new(node, primary.Life, RecoveredLife: "", primary.Before.MayMissWrites)
    {
        Losses = primary.Replica.Lineage is var own && own.MayMissWrites ? own.Losses.GivenUp() : own.Losses,
    };

    private string? RefusalOf(FrontTarget target, VolumeRecord? record) =>
        IsReadOnly ? ReadOnlyRefusal
        : record is null ? "it has not read the record yet"
        : record.Term != target.Term || record.Primary != node ? $"the record names {record.Primary} as primary of term {record.Term}"
        : record.ConsumerOn(target.Consumer)?.Token != target.Token
            ? $"the record has no consumer {target.Consumer} with token {target.Token}"
        : target.Token < history.RevokedBelow ? $"token {target.Token} has a successor, so the record was restored. Recreate the pod"
        : primary.AwaitsFill() ? FilledExports.Refusal
        : null;

    /// <summary>Callers that wait together share one read.</summary>
    private async Task ReadAsync(CancellationToken token)
    {
        long calledAt = time.GetTimestamp();
        await reading.WaitAsync(token);
        try
        {
            if (readAt > calledAt)
            {
                return;
            }

            if (ShortestReadInterval - time.GetElapsedTime(readAt) is { Ticks: > 0 } early)
            {
                await Task.Delay(early, time, token);
            }

            readAt = time.GetTimestamp();
            VolumeRecord record = await primary.Records.ReadAsync(token) ?? throw new IOException("there is no record");
            (lastRead, readFailure) = (Newer(lastRead, record), null);
        }
        catch (Exception e) when (e is IOException or InvalidDataException)
        {
            readFailure = e.Message;
        }
        finally
        {
            reading.Release();
        }
    }

    private static VolumeRecord? Newer(VolumeRecord? first, VolumeRecord? second) =>
        second is null || first?.Revision > second.Revision ? first : second;

    /// <summary>Also evicts the consumers that the record no longer names.</summary>
    private void RequireNamedLocked(FrontTarget target)
    {
        VolumeRecord? record = Known;
        EvictRevokedLocked(record);
        if ((isClosed ? "its replica is being closed" : RefusalOf(target, record)) is { } refusal)
        {
            throw new IOException(readFailure is { } failure ? $"{refusal} ({failure})" : refusal);
        }
    }

    private void EvictRevokedLocked(VolumeRecord? record) => EvictLocked(a => record?.ConsumerOn(a.Node)?.Token != a.Token);

    private void AdmitLocked(Admission admission)
    {
        Used?.Invoke();
        admissions.Add(admission);
        EvictGuestsLocked(_ => true);
    }

    /// <summary>Closes on another thread, because closing completes requests and so runs the code of their callers.</summary>
    private void EvictLocked(Predicate<Admission> isReplaced)
    {
        foreach (Admission admission in admissions.FindAll(isReplaced))
        {
            admissions.Remove(admission);
            evicted = Task.WhenAll(evicted, primary.Replica.RunOrStopAsync(() => CloseAsync(admission)));
        }
    }

    private static Task CloseAsync(Admission admission)
    {
        admission.Link?.End("the primary closed the connection");
        return admission.Link?.Drained ?? admission.Export!.CloseAsync();
    }
}
