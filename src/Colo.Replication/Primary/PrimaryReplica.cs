using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// The primary's disk as its guest uses it: every write goes to the local disk and to the secondary, and is acknowledged when both have
/// it, or when the arbiter has recorded that the secondary misses it. What the guest was told is never taken back.
/// </summary>
/// <remarks>
/// One class, one concern a file: Requests (the way of a read and a write), Answers (when the guest is told), Term, Attach, Degrade (a secondary is lost),
/// Resync, Checkpoint, Verify. This file has the public surface and what all of them share.
/// </remarks>
public sealed partial class PrimaryReplica : IMultiClientDevice, IQuorumOwner, IActivityOwner
{
    internal const string MissesWrites = "the disk lost power or failed a flush, and may lack acknowledged writes that the other copy has";

    internal const string OlderCopy =
        "this is an older copy: it never had the data that was last in sync on both nodes. Was another pool mounted here meanwhile, or a backup put back? "
        + "If no better copy is left, write the volume's UID into the file accept-disk beside the disk, and restart the agent";

    private readonly PrimaryReplicaOptions options;
    private readonly TimeProvider time;
    private readonly IReplicationObserver observer;
    private readonly IBlockDevice local;
    private readonly ReplicaLineage? lineage;

    /// <summary>Every write and flush is in it from its beginning to its answer. Held while the secondary comes, and for a checkpoint.</summary>
    private readonly RequestGate gate = new();

    /// <summary>Ranges that are being written. Requests and copies of the same range wait for each other.</summary>
    private readonly RangeLock inFlight = new();

    /// <summary>Attach, checkpoint and stop: one at a time.</summary>
    private readonly SemaphoreSlim calls = new(1);

    private readonly OwnedTasks tasks = new();
    private readonly ErrorLatch errors;
    private readonly OutOfSyncRegions outOfSync;
    private readonly PrimaryState serve;
    private readonly Quorum quorum;
    private readonly ResyncLimit resyncLimit;
    private readonly GuestConnection defaultConnection;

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
        errors = new ErrorLatch(time, observer);
        outOfSync = new OutOfSyncRegions(local.LengthBytes);
        serve = new PrimaryState(gate, outOfSync, observer);
        defaultConnection = new GuestConnection(this, serve);
        quorum = new Quorum(local, this, time);
        records = new ArbiterClient(options, arbiter, time, observer, lineage);
        resyncLimit = new ResyncLimit(options.ResyncBytesPerSecond);

        // Whoever never asks for Confirmed must not be told of it by the finalizer.
        _ = confirmed.Task.ContinueWith(
            static ended => _ = ended.Exception,
            CancellationToken.None,
            TaskContinuationOptions.OnlyOnFaulted | TaskContinuationOptions.ExecuteSynchronously,
            TaskScheduler.Default);
    }

    public Term Term => options.Term;

    public ReplicationState State { get; private set; }

    public ServeState ServeState => serve.State;

    /// <summary>For people: why the state is what it is.</summary>
    public string ServeReason => serve.Reason;

    /// <summary>As last read or written; null before the arbiter's first answer.</summary>
    public VolumeRecord? Record => records.Current;

    /// <summary>Of the resync that runs or ran last; null where there was none.</summary>
    public ResyncProgress? ResyncProgress => Volatile.Read(ref resync)?.Progress;

    /// <summary>The most that a resync sends in a second; 0: no limit. A change applies at once.</summary>
    public long ResyncBytesPerSecond
    {
        get => resyncLimit.BytesPerSecond;
        set => resyncLimit.BytesPerSecond = value;
    }

    /// <summary>The end of the resync that runs (or ran last): true where the secondary is recorded as InSync.</summary>
    public Task<bool> ResyncCompletion { get; private set; } = Task.FromResult(true);

    /// <summary>What the secondary that is attached was brought in sync by; null where there is none.</summary>
    public AttachMode? AttachedMode => Attached?.Mode;

    /// <summary>Of the secondary that is attached: blocks that it had changed alone under an older term, and that are overwritten.</summary>
    public long RolledBackBytes => Attached?.RolledBackBytes ?? 0;

    /// <summary>Ends when the arbiter has confirmed the term; fails with Superseded where a newer one exists.</summary>
    public Task Confirmed => confirmed.Task;

    /// <summary>Which content this is, and what differs from the secondary's; null where none is kept.</summary>
    public LineageRecord? Lineage => lineage?.Record;

    /// <summary>Why another copy should become primary; null: there is no reason.</summary>
    public string? FailoverReason => records.HoldsOlderCopy ? OlderCopy : awaitsTakeover ? MissesWrites : IsDiskHung ? DiskHung : null;

    /// <summary>Bytes that the secondary misses, as far as a map is kept.</summary>
    public long? BytesOutOfSync => lineage is { IsTracking: true } tracked ? tracked.DirtyBytes : null;

    /// <summary>False while only the secondary has some content, because the local disk failed to write or to read it.</summary>
    public bool HasAllContent => outOfSync.ToRepair is not { CountSet: > 0 };

    public long LengthBytes => local.LengthBytes;

    public DeviceCapabilities Capabilities => local.Capabilities;

    /// <summary>Opens the primary under the term of its options; I/O is held until the arbiter has confirmed it.</summary>
    /// <param name="options">Who, and under which term.</param>
    /// <param name="local">The primary disk (or a promoted secondary's serving device). Not owned: the caller disposes it afterwards.</param>
    /// <param name="arbiter">Asked before this replica goes on alone.</param>
    /// <param name="terms">Of this node and volume.</param>
    /// <param name="time">Of all timeouts.</param>
    /// <param name="observer">Told what happens.</param>
    /// <param name="lineage">Of this replica, not owned; without one every resync is a full copy.</param>
    /// <exception cref="StaleTermException">this node has seen a higher term.</exception>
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
        await (lineage?.BeginTermAsync(options.Term) ?? ValueTask.CompletedTask);
        PrimaryReplica replica = new(options, local, arbiter, guard, lineage, time, observer ?? NullObserver.Instance);
        replica.Begin();
        return replica;
    }

    /// <summary>Starts replication to a secondary that was started before: <see cref="AttachSecondaryAsync"/>, the first time.</summary>
    public ValueTask StartAsync(Term term, IReplicationLink link, AttachMode mode, CancellationToken token = default) =>
        AttachAsync(term, link, mode, token);

    /// <summary>
    /// Adds the one remote child. Returns when writes are forwarded and (Full, Recopy) the copy has begun; <see cref="ResyncCompletion"/>
    /// is its end. The link belongs to the replica from the call on, also where it throws.
    /// </summary>
    public ValueTask AttachSecondaryAsync(Term term, IReplicationLink link, AttachMode mode, CancellationToken token = default) =>
        AttachAsync(term, link, mode, token);

    /// <summary>Removes the remote child: Stale is recorded before the next write is acknowledged; ends when it is.</summary>
    public ValueTask DetachSecondaryAsync(Term term, CancellationToken token = default) =>
        serve.State == ServeState.Replicating && outOfSync.ToRepair is { CountSet: > 0 } failed ? throw new ReplicationException(
            ReplicationFault.WrongState,
            $"the primary's disk failed, and only the secondary has the content of {failed.SetBytes} bytes. It is copied back as soon as the disk accepts writes. "
            + "If that does not happen, switch over to the secondary")
        : serve.State is ServeState.Replicating or ServeState.Waiting && lineage is { Record.MayMissWrites: true } ? throw new ReplicationException(
            ReplicationFault.WrongState,
            "the primary lost power and has not copied yet from the secondary what it may have lost: detach it when that has ended")
        : DetachAsync(term, token);

    /// <summary>The secondary has refused to be attached, so it has nothing that this primary lacks, or belongs to another content.</summary>
    internal ValueTask GiveUpSecondaryAsync(Term term, CancellationToken token) => DetachAsync(term, token);

    /// <summary>For a status: of whatever term, also of one that is over.</summary>
    public LatchedError? FirstError => errors.First;

    public LatchedError? GetError(Term term)
    {
        terms.Refuse(term);
        return errors.First;
    }

    /// <summary>The disk as one connection of the guest uses it. The methods of this class itself are for callers that never end.</summary>
    public IClientDevice OpenClient() => new GuestConnection(this, serve);

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) => ReadAsync(defaultConnection, offsetBytes, destination);

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        WriteAsync(defaultConnection, offsetBytes, source, flags);

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        WriteZeroesAsync(defaultConnection, range, flags);

    /// <summary>A discard leaves old bytes or zeroes, as each disk likes; replicas must be equal, so it is carried out as zeroes on both,
    /// and not at all where that would mean writing them.</summary>
    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) => DiscardAsync(defaultConnection, range, flags);

    public ValueTask<BlockStatus> FlushAsync() => FlushAsync(defaultConnection);

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
        GetExtentsAsync(defaultConnection, range, extents, maxExtents);

    public async ValueTask DisposeAsync()
    {
        serve.TryChange(
            [ServeState.Confirming, ServeState.Waiting, ServeState.Replicating, ServeState.Suspended, ServeState.Degraded, ServeState.Fenced],
            ServeState.Closed,
            "closed");
        confirmed.TrySetCanceled(CancellationToken.None);
        await tasks.CancelAsync();
        await (peerTimeoutTimer?.DisposeAsync() ?? ValueTask.CompletedTask);
        DisconnectSecondary();
        await tasks.EndAsync();
    }

    private void Begin()
    {
        peerTimeoutTimer = time.CreateTimer(_ => CheckPeerTimeout(), null, options.ForwardTimeout / 4, options.ForwardTimeout / 4);
        tasks.Own(Task.Run(BeginTermAsync));
        tasks.Own(WatchRecordAsync(tasks.Closing));
        if (lineage is not null)
        {
            tasks.Own(CoolAndFlushPeriodicallyAsync(tasks.Closing));
        }
    }
}
