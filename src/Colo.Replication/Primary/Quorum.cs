using System.Runtime.CompilerServices;
using System.Threading.Tasks.Sources;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Sends a write to the local disk and the peers, and waits for all answers. It corresponds to QEMU's quorum driver. The peers are its
/// children, which can be added and removed while requests run (x-blockdev-change). The owner decides what the answers mean.
/// </summary>
internal sealed class Quorum(IBlockDevice local, PeerList peers, IQuorumOwner owner, TimeProvider time)
{
    private readonly Lock pool = new();
    private readonly Stack<QuorumRequest> idle = new();
    private QuorumRequest[] all = [];
    private long requests;
    private long remoteAnsweredAt;

    /// <summary>Local calls that bypass the quorum, and that a guest may wait for: reads, repairs and the periodic flush.</summary>
    public PendingCalls LocalCalls { get; } = new(time);

    public IReplicationLink? Remote => peers.Secondary?.Link;

    /// <summary>The approximate number of guest requests so far.</summary>
    public long Requests => Volatile.Read(ref requests);

    public IQuorumOwner Owner { get; } = owner;

    /// <summary>Queues the write on the link first, so that it travels while the local disk works.</summary>
    public ValueTask<BlockStatus> Write(
        GuestConnection guest, RangeLock.Held held, long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags)
    {
        QuorumRequest request = Rent();
        request.Begin(guest, RequestKind.Write, new(offsetBytes, source.Length), flags, held, time.GetTimestamp());
        PeerReplica[] children = peers.All;
        request.Forward(children is [var child, ..] ? child.Link.WriteAsync(offsetBytes, source, flags) : Gone);
        if (children is [_, var next])
        {
            _ = request.ForwardToNextAsync(next, next.Link.WriteAsync(offsetBytes, source, flags));
        }

        return request.Run(local.WriteAsync(offsetBytes, source, flags));
    }

    public ValueTask<BlockStatus> Zero(GuestConnection guest, RangeLock.Held held, BlockRange range, RequestFlags flags)
    {
        QuorumRequest request = Rent();
        request.Begin(guest, RequestKind.Zero, range, flags, held, time.GetTimestamp());
        PeerReplica[] children = peers.All;
        request.Forward(children is [var child, ..] ? child.Link.WriteZeroesAsync(range, flags) : Gone);
        if (children is [_, var next])
        {
            _ = request.ForwardToNextAsync(next, ZeroFallback.WriteZeroesAsync(next.Link, range, flags));
        }

        return request.Run(local.WriteZeroesAsync(range, flags));
    }

    public ValueTask<BlockStatus> Flush(GuestConnection guest)
    {
        QuorumRequest request = Rent();
        request.Begin(guest, RequestKind.Flush, default, RequestFlags.None, default, time.GetTimestamp());
        PeerReplica[] children = peers.All;
        request.Forward(children is [var child, ..] ? child.Link.FlushAsync() : Gone);
        if (children is [_, var next])
        {
            _ = request.ForwardToNextAsync(next, next.Link.FlushAsync());
        }

        return request.Run(local.FlushAsync());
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

    public TimeSpan OldestForward()
    {
        long now = time.GetTimestamp();
        long oldest = now;
        foreach (QuorumRequest request in Volatile.Read(ref all))
        {
            long forwardedAt = request.ForwardedAt;
            oldest = forwardedAt == 0 ? oldest : Math.Min(oldest, forwardedAt);
        }

        return time.GetElapsedTime(oldest, now);
    }

    public void NoteRemoteAnswer() => Volatile.Write(ref remoteAnsweredAt, time.GetTimestamp());

    public bool HasRemoteAnsweredWithin(TimeSpan limit) =>
        Volatile.Read(ref remoteAnsweredAt) is > 0 and var at && time.GetElapsedTime(at) < limit;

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
            idle.Push(request);
        }
    }

    private static ValueTask<BlockStatus> Gone => new(BlockStatus.Shutdown);

    private QuorumRequest Rent()
    {
        lock (pool)
        {
            requests++;
            if (idle.TryPop(out QuorumRequest? request))
            {
                return request;
            }

            request = new QuorumRequest(this);
            Volatile.Write(ref all, [.. all, request]);
            return request;
        }
    }
}

internal enum RequestKind
{
    Write,
    Zero,
    Flush,
}

internal interface IQuorumOwner
{
    /// <summary>Returns true if the result is Ok. The owner no longer uses the request then.</summary>
    bool TryAcknowledge(QuorumRequest request);

    /// <summary>The owner must call <see cref="QuorumRequest.Finish"/>, now or later.</summary>
    void HandleFailedOrLate(QuorumRequest request);

    /// <summary>Called before the request is settled. The owner must drop that peer, or stop acknowledging.</summary>
    void HandleFailureOf(PeerReplica next, QuorumRequest request, BlockStatus status);

    /// <summary>The owner must stop acknowledging.</summary>
    void HandleBug(Exception bug);
}

/// <summary>
/// A request that waits for both disks. It completes on the thread that delivers the later answer, without allocation. It returns to the
/// quorum's pool when its result is read.
/// </summary>
internal sealed class QuorumRequest : IValueTaskSource<BlockStatus>
{
    private readonly Quorum quorum;
    private readonly Action onLocal;
    private readonly Action onRemote;
    private ManualResetValueTaskSourceCore<BlockStatus> result;
    private ConfiguredValueTaskAwaitable<BlockStatus>.ConfiguredValueTaskAwaiter localAnswer;
    private ConfiguredValueTaskAwaitable<BlockStatus>.ConfiguredValueTaskAwaiter remoteAnswer;
    private int pending;
    private long forwardedAt;
    private long localStartedAt;

    public QuorumRequest(Quorum quorum)
    {
        this.quorum = quorum;
        onLocal = LocalAnswered;
        onRemote = RemoteAnswered;
    }

    public GuestConnection? Guest { get; private set; }

    public RequestKind Kind { get; private set; }

    public BlockRange Range { get; private set; }

    public RequestFlags Flags { get; private set; }

    /// <summary>The range in flight. The owner releases it before the answer.</summary>
    private RangeLock.Held Held { get; set; }

    public BlockStatus Local { get; set; }

    public BlockStatus Remote { get; set; }

    public long BegunAt { get; private set; }

    /// <summary>Timestamp of the forward, or 0 once it is answered.</summary>
    public long ForwardedAt => Volatile.Read(ref forwardedAt);

    /// <summary>Timestamp of the call to the local disk, or 0 once it is answered.</summary>
    public long LocalStartedAt => Volatile.Read(ref localStartedAt);

    public void Begin(
        GuestConnection guest, RequestKind kind, BlockRange range, RequestFlags flags, RangeLock.Held held, long timestamp)
    {
        Guest = guest;
        Kind = kind;
        Range = range;
        Flags = flags;
        Held = held;
        // One count per disk and one for the caller, so that the request cannot complete before both calls were made.
        pending = 3;
        BegunAt = timestamp;
        Volatile.Write(ref forwardedAt, timestamp);
        Volatile.Write(ref localStartedAt, timestamp);
    }

    /// <summary>Notes the secondary's answer when it comes, also while the call to the local disk has not returned.</summary>
    public void Forward(ValueTask<BlockStatus> remote)
    {
        remoteAnswer = remote.ConfigureAwait(false).GetAwaiter();
        Take(ref remoteAnswer, onRemote);
    }

    /// <summary>Makes the request wait for a further peer. Call it before <see cref="Run"/>.</summary>
    public async Task ForwardToNextAsync(PeerReplica next, ValueTask<BlockStatus> sent)
    {
        Interlocked.Increment(ref pending);
        Task<BlockStatus> answer = next.Calls.WaitAsync(sent).AsTask();
        await ((Task)answer).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if ((answer.IsCompletedSuccessfully ? await answer : BlockStatus.IoError) is not BlockStatus.Ok and var status)
        {
            RunOrStop(() => quorum.Owner.HandleFailureOf(next, this, status));
        }

        RunOrStop(Answered);
    }

    /// <summary>Waits for all answers. The request belongs to the owner from here on.</summary>
    public ValueTask<BlockStatus> Run(ValueTask<BlockStatus> local)
    {
        short version = result.Version;
        localAnswer = local.ConfigureAwait(false).GetAwaiter();
        Take(ref localAnswer, onLocal);
        if (Interlocked.Decrement(ref pending) == 0)
        {
            if (quorum.Owner.TryAcknowledge(this))
            {
                quorum.Return(this);
                return new(BlockStatus.Ok);
            }

            quorum.Owner.HandleFailedOrLate(this);
        }

        return new(this, version);
    }

    public void ReleaseRange() => TakeRange().Dispose();

    /// <summary>The caller releases it.</summary>
    public RangeLock.Held TakeRange()
    {
        RangeLock.Held held = Held;
        Held = default;
        return held;
    }

    public void Finish(BlockStatus status) => result.SetResult(status);

    public BlockStatus GetResult(short token)
    {
        BlockStatus status = result.GetResult(token);
        result.Reset();
        quorum.Return(this);
        return status;
    }

    public ValueTaskSourceStatus GetStatus(short token) => result.GetStatus(token);

    public void OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
        result.OnCompleted(continuation, state, token, flags);

    private static void Take(
        ref ConfiguredValueTaskAwaitable<BlockStatus>.ConfiguredValueTaskAwaiter answer, Action answered)
    {
        if (answer.IsCompleted)
        {
            answered();
        }
        else
        {
            answer.UnsafeOnCompleted(answered);
        }
    }

    /// <summary>No caller awaits the forward to a further peer, so its exception would go unnoticed.</summary>
    private void RunOrStop(Action step)
    {
        try
        {
            step();
        }
        catch (Exception e)
        {
            quorum.Owner.HandleBug(e);
        }
    }

    private void LocalAnswered()
    {
        Local = StatusOf(ref localAnswer);
        Volatile.Write(ref localStartedAt, 0);
        Answered();
    }

    private void RemoteAnswered()
    {
        Remote = StatusOf(ref remoteAnswer);
        quorum.NoteRemoteAnswer();
        Volatile.Write(ref forwardedAt, 0);
        Answered();
    }

    private void Answered()
    {
        if (Interlocked.Decrement(ref pending) > 0)
        {
            return;
        }

        quorum.Settle(this);
    }

    /// <summary>An exception is a bug of the device. The guest still gets an answer.</summary>
    private static BlockStatus StatusOf(ref ConfiguredValueTaskAwaitable<BlockStatus>.ConfiguredValueTaskAwaiter answer)
    {
        try
        {
            BlockStatus status = answer.GetResult();
            answer = default;
            return status;
        }
        catch (Exception)
        {
            return BlockStatus.IoError;
        }
    }
}
