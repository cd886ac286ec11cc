using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// The disk that the guest uses. A write is acknowledged when both disks have it, or when the record says that the secondary is Stale. The
/// class has one file per concern. Start with Requests, Answers and Degrade.
/// </summary>
public sealed partial class PrimaryReplica : IMultiClientDevice, IQuorumOwner, IActivityOwner, IPeerOwner
{
    private static readonly ServeState[] LiveStates =
        [ServeState.Confirming, ServeState.Waiting, ServeState.Replicating, ServeState.Suspended, ServeState.Degraded];

    private readonly PrimaryReplicaOptions options;
    private readonly TimeProvider time;
    private readonly IReplicationObserver observer;
    private readonly IBlockDevice local;
    private readonly ReplicaLineage? lineage;

    /// <summary>Every write and flush is inside this gate until it is answered. An attach and a checkpoint hold it.</summary>
    private readonly RequestGate gate = new();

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
    private readonly PeerList peers;
    private readonly Quorum quorum;
    private readonly PendingCalls lineageCalls;
    private readonly ReadRepair repair;
    private readonly Verifies verifies;
    private readonly Resyncs resyncs;
    private readonly FailedResync failedResync;
    private readonly GuestConnection defaultConnection;
    private volatile ResyncSpec resyncSettings;

    private PrimaryReplica(
        PrimaryReplicaOptions options,
        IBlockDevice local,
        IArbiter arbiter,
        TermGuard terms,
        ReplicaLineage? lineage,
        TimeProvider time,
        IReplicationObserver observer)
    {
        (this.options, this.local, this.terms, this.lineage, this.time, this.observer) = (options, local, terms, lineage, time, observer);
        tasks = new OwnedTasks(observer);
        pacer = new WritePacer(options.WriteWindowBytes, PacedFlushTime, FlushWindowAsync, tasks, time);
        zeroPacer = new WritePacer(new(options.WriteWindowBytes, options.WriteWindowBytes, PacedFlushTime), FlushWindowAsync, tasks, time);
        errors = new ErrorLatch(time, observer);
        outOfSync = new OutOfSyncRegions(local.LengthBytes);
        serve = new PrimaryState(gate, outOfSync, observer);
        defaultConnection = new GuestConnection(this, serve);
        peers = new PeerList(tasks);
        quorum = new Quorum(local, peers, this, time);
        lineageCalls = new PendingCalls(time);
        lineage?.TrackCallsIn(lineageCalls);
        records = new ArbiterClient(options, arbiter, time, observer, lineage);
        PrimaryContext context = new(options, time, tasks, serve, observer);
        OwnDisk disk = new(local, lineage, quorum, errors, serve) { Checksums = (options.Disk as LayeredDisk)?.Checksums };
        inFlight = disk.InFlight;
        Losses = new LostWrites(context, disk, records, PollRecordAsync);
        repair = new ReadRepair(context, disk, this, Losses, pacer) { FailedLocally = DropIncompleteCopy };
        disk.Checksums?.MayLoseChecksum = repair.TryRepairPartlyWritten;
        verifies = new Verifies(context, disk, repair);
        resyncs = new Resyncs(context, disk, verifies);
        resyncSettings = options.ResyncSettings;
        (failedResync, failedMove) = (new FailedResync(time), new FailedResync(time));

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

    public LineageRecord? Lineage => lineage?.Record;

    /// <summary>Why another copy should become primary. Null if this one can serve.</summary>
    public CopyFault? FailoverReason => CopyCondition.Of(Lineage, Losses.HasFailedFlush, Fault, Losses.AwaitsTakeover).Fault;

    internal OwnedTasks Tasks => tasks;

    public long? BytesOutOfSync => lineage is { IsTracking: true } tracked ? tracked.DirtyBytes : null;

    /// <summary>False while only the secondary has some content, because the local disk failed to write or to read it.</summary>
    public bool HasAllContent => outOfSync.HasAllContent;

    public long LengthBytes => local.LengthBytes;

    public DeviceCapabilities Capabilities => local.Capabilities;

    /// <summary>Opens the primary. It holds all I/O until the arbiter has confirmed its term.</summary>
    /// <param name="local">The primary disk, or <see cref="SecondaryReplica.PromotedDisk"/>. The caller disposes it after the
    /// replica.</param>
    /// <param name="lineage">Not owned. Without it, every resync is a full copy.</param>
    /// <exception cref="StaleTermException">This node has seen a higher term.</exception>
    public static async ValueTask<PrimaryReplica> OpenAsync(
        PrimaryReplicaOptions options,
        IBlockDevice local,
        IArbiter arbiter,
        ITermStore terms,
        TimeProvider time,
        IReplicationObserver? observer = null,
        ReplicaLineage? lineage = null)
    {
        TermGuard guard = await TermGuard.OpenAsync(terms);
        await guard.AcceptAsync(options.Term);
        bool isReopened = lineage?.Record.Term == options.Term.Value;
        long? lastLoss = lineage?.Record.Losses.LastUnrecovered;
        await (lineage?.BeginTermAsync(options.Term, isForced: options.ForcedTerm == options.Term) ?? ValueTask.CompletedTask);
        PrimaryReplica replica = new(options, local, arbiter, guard, lineage, time, observer ?? NullObserver.Instance);
        replica.Losses.HasGivenUpWrites = lineage?.Record.Losses.LastUnrecovered > lastLoss;
        replica.Begin(isReopened);
        return replica;
    }

    /// <summary>QEMU's name for the first <see cref="AttachSecondaryAsync"/>. The secondary must be started first.</summary>
    public ValueTask StartAsync(Term term, IReplicationLink link, AttachMode mode, CancellationToken token = default) =>
        AttachAsync(term, link, mode, token);

    /// <summary>
    /// Returns when writes are forwarded and any resync has started. See <see cref="ResyncCompletion"/> for its end. The replica owns the
    /// link from this call on, also if it throws.
    /// </summary>
    public ValueTask AttachSecondaryAsync(Term term, IReplicationLink link, AttachMode mode, CancellationToken token = default) =>
        AttachAsync(term, link, mode, token);

    /// <summary>Returns when the record says Stale. No further write is acknowledged before that.</summary>
    public ValueTask DetachSecondaryAsync(Term term, CancellationToken token = default) => DetachAsync(term, isRequested: true, token);

    /// <summary>For a secondary that the attach has rejected. It has nothing that this primary lacks, or is unrelated.</summary>
    internal ValueTask GiveUpSecondaryAsync(Term term, CancellationToken token) => DetachAsync(term, isRequested: false, token);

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
        return new GuestConnection(this, serve);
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
    internal void EndOwnRequests() => defaultConnection.End();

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
        : Attached is { IsStalled: true } ? CopyFault.MissesWrites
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
            Losses.RequestReopen();
            peers.CloseAll();
        }
    }

    private void Begin(bool isReopened)
    {
        tasks.OnCrash(Halt);
        peerTimeoutTimer = tasks.CreateTimer(time, CheckPeerTimeout, PeerCheckInterval, PeerCheckInterval);
        tasks.Own(Task.Run(() => BeginTermAsync(isReopened)));
        tasks.Own(WatchRecordAsync(tasks.Closing));
        if (lineage is not null)
        {
            tasks.Own(CoolAndFlushPeriodicallyAsync(tasks.Closing));
        }
    }
}
