using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// The disk that the guest uses. A write is acknowledged when this disk has it, and each secondary has it or is recorded as Stale. The
/// class has one file per concern. Start with Requests, Answers, Leave and Degrade.
/// </summary>
public sealed partial class PrimaryReplica : IMultiClientDevice, IQuorumOwner, IActivityOwner, IPeerOwner
{
    private static readonly ServeState[] LiveStates =
        [ServeState.Confirming, ServeState.Waiting, ServeState.Replicating, ServeState.Suspended, ServeState.Degraded];

    private readonly PrimaryReplicaOptions options;
    private readonly TimeProvider time;
    private readonly IReplicationObserver observer;
    private readonly IBlockDevice local;
    private readonly ReplicaLineage lineage;

    /// <inheritdoc cref="PrimaryState.Requests"/>
    private readonly RequestGate gate;

    /// <inheritdoc cref="OwnDisk.InFlight"/>
    private readonly RangeLock inFlight;

    /// <summary>Serializes attach, checkpoint and stop.</summary>
    private readonly SemaphoreSlim calls = new(1);

    private readonly BufferShare revertMemory = new(BufferPool.Shared);
    private readonly OwnedTasks tasks;
    private readonly WritePacer pacer;
    private readonly ErrorLatch errors;
    private readonly OutOfSyncRegions outOfSync;
    private readonly PrimaryState serve;
    private readonly OwnDisk disk;
    private readonly PeerList peers;
    private readonly PeerTimeouts timeouts;
    private readonly Quorum quorum;
    private readonly PendingCalls lineageCalls;
    private readonly LossReport lossReport;
    private readonly LostWrites losses;
    private readonly ReadRepair repair;
    private readonly Verifies verifies;
    private readonly Resyncs resyncs;
    private readonly FailedResync failedResync;
    private readonly GuestConnection defaultConnection;
    private volatile ResyncSpec resyncSettings;

    private PrimaryReplica(PrimaryContext context, IBlockDevice local, ReplicaLineage lineage, IArbiter arbiter, TermGuard terms)
    {
        (options, time, tasks, serve, observer) = context;
        (this.local, this.lineage, this.terms, gate, outOfSync) = (local, lineage, terms, serve.Requests, serve.OutOfSync);
        pacer = new WritePacer(options.WriteWindowBytes, PacedFlushTime, FlushWindowAsync, tasks, time);
        zeroPacer = new WritePacer(new(options.WriteWindowBytes, options.WriteWindowBytes, PacedFlushTime), FlushWindowAsync, tasks, time);
        errors = new ErrorLatch(time, observer);
        defaultConnection = new GuestDevice(this, serve);
        peers = new PeerList(tasks, BeginAbsence);
        timeouts = new PeerTimeouts(options.PeerTimeout, time, () => IsRecordedInSync, NotePeerTimeout);
        quorum = new Quorum(local, peers, this, time);
        lineageCalls = new PendingCalls(time);
        lineage.TrackCallsIn(lineageCalls);
        records = new ArbiterClient(context, arbiter, lineage);
        disk = new OwnDisk(local, lineage, quorum, errors, context);
        inFlight = disk.InFlight;
        Reopening = new Reopening(options.Reopens);
        Takeover = new TakeoverWait(context, disk, records, Reopening, PollRecordAsync);
        lossReport = new LossReport(context, disk);
        losses = new LostWrites(context, disk, lossReport, Reopening);
        repair = new ReadRepair(context, disk, this, pacer) { FailedLocally = peers.DropUnbound };
        disk.Checksums?.MayLoseChecksum = repair.TryRepairPartlyWritten;
        verifies = new Verifies(context, disk, repair);
        resyncs = new Resyncs(context, disk, verifies);
        resyncSettings = options.ResyncSettings;
        failedResync = new FailedResync(time);

        // Observe the exception, so that an unawaited Confirmed does not raise UnobservedTaskException.
        _ = confirmed.Task.ContinueWith(
            static ended => _ = ended.Exception,
            CancellationToken.None,
            TaskContinuationOptions.OnlyOnFaulted | TaskContinuationOptions.ExecuteSynchronously,
            TaskScheduler.Default);
    }

    public Term Term => options.Term;

    public ReplicationState State { get; private set; }

    public ServeState ServeState => serve.State;

    public string ServeReason => serve.Reason;

    /// <summary>The record as last read or written. Null before the arbiter's first answer.</summary>
    public VolumeRecord? Record => records.Current;

    public ResyncProgress? ResyncProgress => Volatile.Read(ref lastResync)?.Progress;

    /// <summary>The volume's spec.resync. It can change while a resync runs. A new rate limit applies at once.</summary>
    public ResyncSpec ResyncSettings
    {
        get => resyncSettings;
        set
        {
            resyncSettings = value;
            resyncs.Limit.BytesPerSecond = value.MaxBytesPerSecond;
        }
    }

    /// <summary>Completes when the current or last resync ends. True if the secondary is then recorded as InSync.</summary>
    public Task<bool> ResyncCompletion { get; private set; } = Task.FromResult(true);

    public AttachMode? AttachedMode => Attached?.Mode;

    /// <summary>Bytes that the attached secondary wrote as a degraded primary of an older term, and that the resync overwrites.</summary>
    public long RolledBackBytes => Attached?.RolledBackBytes ?? 0;

    /// <summary>Completes when the arbiter has confirmed the term. Fails with Superseded if a newer term exists.</summary>
    public Task Confirmed => confirmed.Task;

    public LineageRecord Lineage => lineage.Record;

    /// <summary>Why another copy should become primary. Null if this one can serve.</summary>
    public CopyFault? FailoverReason => CopyCondition.Of(Lineage, disk.HasFailedFlush, Fault, Takeover.IsAwaited).Fault;

    internal OwnedTasks Tasks => tasks;

    public long? BytesOutOfSync => lineage.IsTracking ? lineage.DirtyBytes : null;

    /// <summary>False while only the secondary has some content, because the local disk failed to write or to read it.</summary>
    public bool HasAllContent => outOfSync.HasAllContent;

    public long LengthBytes => local.LengthBytes;

    public DeviceCapabilities Capabilities => local.Capabilities;

    /// <summary>Opens the primary. It holds all I/O until the arbiter has confirmed its term.</summary>
    /// <param name="local">The primary disk, or <see cref="SecondaryReplica.PromotedDisk"/>. The caller disposes it after the
    /// replica.</param>
    /// <param name="lineage">Not owned.</param>
    /// <exception cref="StaleTermException">This node has seen a higher term.</exception>
    public static async ValueTask<PrimaryReplica> OpenAsync(
        PrimaryReplicaOptions options,
        IBlockDevice local,
        ReplicaLineage lineage,
        IArbiter arbiter,
        ITermStore terms,
        TimeProvider time,
        IReplicationObserver? observer = null)
    {
        TermGuard guard = await TermGuard.OpenAsync(terms);
        await guard.AcceptAsync(options.Term);
        LineageRecord before = lineage.Record;
        await lineage.BeginTermAsync(options.Term, isForced: options.ForcedTerm == options.Term);
        observer ??= NullObserver.Instance;
        OwnedTasks tasks = new(observer);
        PrimaryContext context = new(options, time, tasks, new(local.LengthBytes, tasks, observer), observer);
        PrimaryReplica replica = new(context, local, lineage, arbiter, guard);
        replica.losses.NoteChangeSince(before);
        replica.Begin(isReopened: before.Term == options.Term.Value);
        return replica;
    }

    /// <summary>QEMU's name for the first <see cref="AttachSecondaryAsync"/>. The secondary must be started first.</summary>
    public ValueTask StartAsync(Term term, IReplicationLink link, AttachMode mode, CancellationToken token = default) =>
        AttachSecondaryAsync(term, link, mode, token);

    /// <summary>Returns when the record says Stale. No further write is acknowledged before that.</summary>
    public ValueTask DetachSecondaryAsync(Term term, CancellationToken token = default) => DetachSecondaryAsync(term, "", token);

    /// <param name="node">Empty for every secondary.</param>
    public ValueTask DetachSecondaryAsync(Term term, string node, CancellationToken token) =>
        DetachAsync(term, node, isRequested: true, token);

    /// <summary>For a secondary that the attach has rejected. It has nothing that this primary lacks, or is unrelated.</summary>
    internal ValueTask GiveUpSecondaryAsync(Term term, string node, CancellationToken token) =>
        DetachAsync(term, node, isRequested: false, token);

    /// <summary>Set for a while after that node's disk has failed a resync. The owner should not attach it meanwhile.</summary>
    public string? ReasonToDelayResyncOf(string node) => failedResync.ReasonToWait(node);

    public LatchedError? FirstError => errors.First;

    public LatchedError? GetError(Term term)
    {
        terms.Refuse(term);
        return errors.First;
    }

    /// <summary>Opens the disk for one guest connection. The I/O methods below use the replica's own connection.</summary>
    public IClientDevice OpenClient()
    {
        NoteUse();
        return new GuestDevice(this, serve);
    }

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
        ReadAsync(defaultConnection, offsetBytes, destination);

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        WriteAsync(defaultConnection, offsetBytes, source, flags);

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        WriteZeroesAsync(defaultConnection, range, flags);

    /// <summary>
    /// A discard may leave old bytes or zeroes, which would make the replicas differ. So both disks are zeroed instead. If either cannot
    /// zero fast, the discard does nothing.
    /// </summary>
    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        DiscardAsync(defaultConnection, range, flags);

    public ValueTask<BlockStatus> FlushAsync() => FlushDisksAsync(defaultConnection);

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
        GetExtentsAsync(defaultConnection, range, extents, maxExtents);

    /// <summary>From now on, the I/O methods above fail instead of waiting for a state change.</summary>
    internal void EndOwnRequests()
    {
        defaultConnection.End();

        // Requests that wait for a leaving peer end only with the peers.
        if (peers.Leaving is not null && serve.TryChange([ServeState.Replicating], ServeState.Closed, "closed"))
        {
            peers.CloseAll();
        }
    }

    public async ValueTask DisposeAsync()
    {
        serve.TryChange([.. LiveStates, ServeState.Fenced], ServeState.Closed, "closed");
        confirmed.TrySetCanceled(CancellationToken.None);
        await tasks.CancelAsync();
        await (peerTimeoutTimer?.DisposeAsync() ?? ValueTask.CompletedTask);
        peers.CloseAll();
        await tasks.EndAsync();
    }

    private CopyFault? Fault =>
        records.HoldsOlderCopy || isRolledBack ? CopyFault.OlderCopy
        : Attached is { State: PeerState.Stalled } ? CopyFault.MissesWrites
        : IsDiskHung || IsStoringGuestsSlowly ? CopyFault.DiskHung
        : CannotStoreGuests || CannotStoreSyncPoints ? new("its lineage cannot be written")
        : null;

    /// <summary>
    /// Ends like a killed process: nothing more is acknowledged, and the record stays as it is. So the secondary can take over or rejoin.
    /// </summary>
    private void Halt()
    {
        string reason = tasks.Crash!.Message;
        if (serve.TryChange(LiveStates, ServeState.Closed, reason))
        {
            confirmed.TrySetException(Refused(reason));
            _ = tasks.CancelAsync();
            Reopening.Request();
            peers.CloseAll();
        }
    }

    /// <summary>For a request of the guest, which must leave its gate and answer with a status.</summary>
    private BlockStatus StopAfter(Exception bug)
    {
        tasks.Fail(bug);

        // Another thread may have found the first bug, and not have changed the state yet.
        Halt();
        return BlockStatus.Shutdown;
    }

    private void Begin(bool isReopened)
    {
        tasks.OnCrash(Halt);
        peerTimeoutTimer = tasks.CreateTimer(time, CheckPeerTimeout, timeouts.CheckInterval, timeouts.CheckInterval);
        tasks.Own(Task.Run(() => BeginTermAsync(isReopened)));
        tasks.Own(WatchRecordAsync(tasks.Closing));
        tasks.Own(CoolAndFlushPeriodicallyAsync(tasks.Closing));
    }
}
