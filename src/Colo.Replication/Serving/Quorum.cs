using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Sends a write to the local disk and the peers, and waits for all answers. It corresponds to QEMU's quorum driver. The peers are its
/// children, which can be added and removed while requests run (x-blockdev-change). The owner decides what the answers mean.
/// </summary>
/// <remarks>
/// A change reaches the local disk only after every peer has confirmed its range, or cannot be promoted. So their journals name
/// everything that this disk may hold after a power loss. See RECOVERY.md, "The journal".
/// </remarks>
internal sealed class Quorum(IBlockDevice local, PeerList peers, IQuorumOwner owner, TimeProvider time)
{
    private readonly Lock pool = new();
    private readonly Stack<QuorumRequest> idle = new();
    private QuorumRequest[] all = [];
    private long requests;
    private long linkBlockedTicks;

    /// <summary>Local calls that bypass the quorum, and that a guest may wait for: reads, repairs and the periodic flush.</summary>
    public PendingCalls LocalCalls { get; } = new(time);

    public IReplicationLink? Remote => peers.Partner?.Link;

    /// <summary>The number of guest requests so far.</summary>
    public long Requests => Volatile.Read(ref requests);

    public IQuorumOwner Owner { get; } = owner;

    /// <summary>True if the thread that starts a change does not call the local disk.</summary>
    public bool IsSecondaryFirst => peers.Partner is { HasLineage: true };

    public ValueTask<BlockStatus> Write(
        GuestConnection guest, RangeLock.Held held, long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags) =>
        Start(Rent().Begin(guest, RequestKind.Write, new(offsetBytes, source.Length), source, flags, held));

    public ValueTask<BlockStatus> Zero(GuestConnection guest, RangeLock.Held held, BlockRange range, RequestFlags flags) =>
        Start(Rent().Begin(guest, RequestKind.Zero, range, default, flags, held));

    public ValueTask<BlockStatus> Flush(GuestConnection guest) =>
        Start(Rent().Begin(guest, RequestKind.Flush, default, default, RequestFlags.None, default));

    /// <summary>All of the first so many <see cref="Requests"/> have ended.</summary>
    public long EndedRequests()
    {
        lock (pool)
        {
            return all.Where(request => request.Number > 0).Select(request => request.Number - 1).DefaultIfEmpty(requests).Min();
        }
    }

    public void Settle(QuorumRequest request)
    {
        if (Owner.TryAcknowledge(request))
        {
            request.Finish(BlockStatus.Ok);
        }
        else
        {
            Owner.HandleFailedOrLate(request);
        }
    }

    public TimeSpan OldestForwardTo(PeerReplica peer)
    {
        long now = time.GetTimestamp();
        long oldest = now;
        foreach (QuorumRequest request in Volatile.Read(ref all))
        {
            long forwardedAt = request.ForwardedAt(peer);
            oldest = forwardedAt == 0 ? oldest : Math.Min(oldest, forwardedAt);
        }

        return time.GetElapsedTime(oldest, now);
    }

    /// <summary>The thread that receives the secondary's answers has spent this long in the local disk.</summary>
    public void NoteLinkBlocked(TimeSpan duration) => Interlocked.Add(ref linkBlockedTicks, duration.Ticks);

    /// <summary>The sum since the last call.</summary>
    public TimeSpan TakeLinkBlockedTime() => new(Interlocked.Exchange(ref linkBlockedTicks, 0));

    public long? OldestLocalCall()
    {
        long? oldest = LocalCalls.Oldest();
        foreach (QuorumRequest request in Volatile.Read(ref all))
        {
            long startedAt = request.LocalStartedAt;
            oldest = startedAt == 0 ? oldest : Math.Min(oldest ?? startedAt, startedAt);
        }

        return oldest;
    }

    public void Return(QuorumRequest request)
    {
        lock (pool)
        {
            request.Number = 0;
            idle.Push(request);
        }
    }

    /// <summary>Queues the request on the links first, so that it travels while the local disk works.</summary>
    private ValueTask<BlockStatus> Start(QuorumRequest request)
    {
        PeerReplica[] children = peers.All;
        PeerReplica? secondary = children is [var first, ..] ? first : null;
        LocalStart start = request.Kind == RequestKind.Flush || secondary is { HasLineage: false } ? LocalStart.AtOnce
            : secondary is null || Owner.IsQuick(request) ? LocalStart.AfterForward
            : LocalStart.AfterIntent;
        request.Forward(children, start);
        return request.Run();
    }

    private QuorumRequest Rent()
    {
        lock (pool)
        {
            if (!idle.TryPop(out QuorumRequest? request))
            {
                request = new QuorumRequest(this, local, time);
                Volatile.Write(ref all, [.. all, request]);
            }

            request.Number = ++requests;
            return request;
        }
    }
}

/// <summary>When a request is passed to the local disk.</summary>
internal enum LocalStart
{
    /// <summary>For a flush, and for QEMU as the secondary.</summary>
    AtOnce,

    /// <summary>When the secondary has executed it.</summary>
    AfterForward,

    /// <summary>When the secondary has answered the intent that precedes it. So both disks still work at the same time.</summary>
    AfterIntent,
}

internal enum RequestKind
{
    Write,
    Zero,
    Flush,
}

internal interface IQuorumOwner
{
    /// <summary>True if the local disk executes it in less time than an intent takes.</summary>
    bool IsQuick(QuorumRequest request);

    /// <summary>Returns true if the result is Ok. The owner no longer uses the request then.</summary>
    bool TryAcknowledge(QuorumRequest request);

    /// <summary>The owner must call <see cref="QuorumRequest.Finish"/>, now or later.</summary>
    void HandleFailedOrLate(QuorumRequest request);

    /// <summary>Called at once if one of several peers fails. The request waits for its <see cref="PeerReplica.Excused"/>.</summary>
    Task<bool> HandleFailureOfAsync(PeerReplica peer, QuorumRequest request, BlockStatus status);

    /// <summary>Executes a change that the secondary has not confirmed. The primary has stored the loss of that secondary.</summary>
    ValueTask<BlockStatus> RepeatAsync(QuorumRequest request);

    /// <summary>The owner must stop acknowledging.</summary>
    void HandleBug(Exception bug);
}
