using System.Runtime.CompilerServices;
using Colo.Blocks;

namespace Colo.Replication;

// Which copy has every write, and what a guest or a caller must wait for otherwise.
public sealed partial class PrimaryReplica
{
    public bool HasUnreportedLoss => lossReport.IsDue;

    public bool HasGivenUpWrites => losses.State == LossState.GivenUp;

    public bool HasRecopied => losses.State == LossState.Recovered;

    /// <summary>A recopy is running, and only the secondary is known to have every acknowledged write.</summary>
    public bool RecoversWrites => (IsRecovering && RecopySource is not null) || RepeatedRecopy is not null;

    /// <summary>The disk keeps rejecting writes, or a guest waits for a long recopy. A switchover ends both without a loss.</summary>
    public bool CannotRepair => repair.IsOverdue || ((repair.DiskKeepsFailing || IsRecopyOverdue) && CompleteSecondary is not null);

    /// <inheritdoc cref="Verifies.IsWantedWith"/>
    public bool WantsVerify => verifies.IsWantedWith(Attached);

    /// <summary>Progress of the running comparison, or of the last one. Null if there was none since this replica was opened.</summary>
    public VerifyProgress? VerifyProgress => verifies.Last?.Progress;

    /// <summary>The rate limit of the current or last verify, or 0 for none.</summary>
    public long VerifyBytesPerSecond => verifies.Last?.Limit.BytesPerSecond ?? 0;

    public long VerifyDifferentBytes => verifies.DifferentBytes;

    /// <inheritdoc cref="Verifies.UnsavedBytes"/>
    public long UnsavedBytes => verifies.UnsavedBytes;

    internal Reopening Reopening { get; }

    internal TakeoverWait Takeover { get; }

    private bool IsRecovering => losses.State == LossState.Recovering;

    /// <summary>The peer for guest reads and read repair. Null unless the secondary has every acknowledged write.</summary>
    private PeerReplica? CompleteSecondary =>
        serve.State == ServeState.Replicating && Attached is { } secondary && (secondary.IsComplete || IsRecordedInSync) ? secondary : null;

    private PeerReplica[] CompletePeers =>
        CompleteSecondary is { } partner ? [partner, .. peers.Beside(partner).Where(peer => peer != partner && peer.IsComplete)] : [];

    IReadOnlyList<PeerReplica> IPeerOwner.CompletePeers => CompletePeers;

    private PeerReplica? RecopySource => Attached is { State: PeerState.Recopying or PeerState.Stalled } secondary ? secondary : null;

    /// <summary>
    /// The local disk has failed a flush, and the secondary is in sync. No repair helps until the disk is reopened. So the guest reads
    /// everything from the secondary, which stays InSync for the failover.
    /// </summary>
    private bool OnlySecondaryIsComplete => disk.HasFailedFlush && IsRecordedInSync;

    /// <summary>
    /// After a reopen, the guest's writes wait for the recopy. Otherwise a write that the secondary rejects, for example because its pool
    /// is full, would end every attempt.
    /// </summary>
    private PeerReplica? RepeatedRecopy =>
        Reopening.Count > 0 && RecopySource is { ResyncEnded.Task.IsCompleted: false } secondary ? secondary : null;

    /// <summary>A recopy may have to read the whole volume. This is no fault, so the recopy continues if no switchover follows.</summary>
    private bool IsRecopyOverdue =>
        Attached is { ResyncEnded.Task.IsCompleted: false } secondary && IsOverdue(secondary.AwaitedSince);

    private bool IsRecordedInSync => records.SaysInSync;

    /// <summary>Its flush waits and fails like that of a guest. But a loss stays unreported, so the guest's flush fails too.</summary>
    public IClientDevice OpenOwnClient() => new GuestDevice(this, serve) { IsOwn = true };

    /// <summary>
    /// Returns at once. While a verify runs, a call with its ID only changes the limit, and any other call throws. The limit applies to
    /// each disk and ignores holes. 0 means no limit.
    /// </summary>
    public async ValueTask StartVerifyAsync(Term term, string id, long bytesPerSecond, IReadOnlyList<BlockRange>? first = null)
    {
        await CheckTermAsync(term);
        if ((WantsSingleCopy && serve.State == ServeState.Degraded)
            || records.Current?.OtherSecondaries.Count >= Math.Max(peers.All.Length, 1))
        {
            // The control plane may just have removed a secondary from the record.
            await PollRecordAsync();
            await StopTrackingIfSingleAsync();
        }

        bool isInSync = serve.State == ServeState.Replicating && outOfSync.InDoubt is null;
        PeerReplica[] complete = isInSync && Attached is { IsComplete: true } ? CompletePeers : [];
        verifies.Start(new(id, bytesPerSecond, first ?? []), complete, IsSingleCopy, RequireUnused);

        // A choice writes past the guests' caches, the dirty map, and every copy that is not in sync.
        void RequireUnused()
        {
            bool reachesAll = records.Current?.Secondaries.Count == complete.Length && peers.All.Length == complete.Length;
            bool isSettled = reachesAll && outOfSync.HasAllContent && (complete is []
                ? IsSingleCopy && !lineage.IsTracking
                : serve.State == ServeState.Replicating);
            if (IsInUse() || !isSettled)
            {
                throw Refused(IsInUse()
                    ? "the volume is in use, and its guest may have cached the primary's version. Stop the pod or VM first"
                    : "a copy is away, or being moved, added, removed or repaired. Try again after that");
            }
        }
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    internal async ValueTask<BlockStatus> FlushAsync(GuestConnection guest)
    {
        bool wasRecovering = IsRecovering;
        BlockStatus status = await FlushDisksAsync(guest);
        return lossReport.AnswerFlush(guest, status == BlockStatus.Ok && wasRecovering ? await FlushAfterRecopyAsync(guest) : status);
    }

    /// <summary>A flushed write must survive the loss of either copy. So a flush waits until this disk has the lost writes again.</summary>
    private async Task<BlockStatus> FlushAfterRecopyAsync(GuestConnection guest)
    {
        if (RecopySource is { } secondary && !await guest.WaitAsync(secondary.AwaitResyncAsync()))
        {
            return BlockStatus.Shutdown;
        }

        BlockStatus status = await FlushDisksAsync(guest);
        return status == BlockStatus.Ok && IsRecovering ? BlockStatus.IoError : status;
    }

    /// <summary>
    /// Every call that would give up the secondary's content must pass this, after the term is confirmed. The caller may have planned that
    /// call before this disk lost its writes.
    /// </summary>
    private void RequireEveryWrite()
    {
        // In the other states the secondary is gone already, or is being given up for another reason.
        string? refusal = serve.State is not (ServeState.Replicating or ServeState.Waiting) ? null
            : isRolledBack ? CopyFault.OlderCopy.Message
            : outOfSync.ToRepair is { CountSet: > 0 } failed
                ? $"the primary's disk failed, and only the secondary has the content of {failed.SetBytes} bytes. "
                    + "It is copied back as soon as the disk accepts writes. If that does not happen, switch over to the secondary"
            : OnlySecondaryIsComplete ? "the primary's disk failed a flush, so only the secondary has every write. Fail over to it"
            : IsRecovering ? "the primary has crashed and is still recovering writes from the secondary. Try again after that"
            : disk.MayBeReverted ? $"{CopyFault.Unconfirmed.Message}. Try again after that"
            : null;
        if (refusal is not null)
        {
            throw Refused(refusal);
        }
    }
}
