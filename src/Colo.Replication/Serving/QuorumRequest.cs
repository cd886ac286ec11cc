using System.Runtime.CompilerServices;
using System.Threading.Tasks.Sources;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// A request that waits for all disks. It completes on the thread that delivers the last answer, without allocation. It returns to the
/// quorum's pool when its result is read.
/// </summary>
internal sealed partial class QuorumRequest : IValueTaskSource<BlockStatus>
{
    private readonly Quorum quorum;
    private readonly IBlockDevice local;
    private readonly TimeProvider time;
    private readonly Action onLocal;
    private readonly Leg?[] legs = new Leg?[VolumeRecord.MaxSecondaries];
    private ManualResetValueTaskSourceCore<BlockStatus> result;
    private ConfiguredValueTaskAwaitable<BlockStatus>.ConfiguredValueTaskAwaiter localAnswer;
    private LocalStart localStart;

    /// <summary>Unless this is Ok, the local disk has not seen the request.</summary>
    private BlockStatus confirmation;
    private int pending;
    private int unconfirmed;
    private bool hasSeveralPeers;
    private long localStartedAt;

    public QuorumRequest(Quorum quorum, IBlockDevice local, TimeProvider time)
    {
        (this.quorum, this.local, this.time) = (quorum, local, time);
        onLocal = LocalAnswered;
    }

    /// <summary>Its place among the quorum's requests, or 0 while it is in the pool.</summary>
    public long Number { get; set; }

    public GuestConnection? Guest { get; private set; }

    public RequestKind Kind { get; private set; }

    public BlockRange Range { get; private set; }

    public ReadOnlyMemory<byte> Source { get; private set; }

    public RequestFlags Flags { get; private set; }

    /// <summary>The range in flight. The owner releases it before the answer.</summary>
    private RangeLock.Held Held { get; set; }

    public BlockStatus Local { get; set; }

    /// <summary>Ok if each peer has executed it or was excused.</summary>
    public BlockStatus Remote { get; set; }

    public long BegunAt { get; private set; }

    /// <summary>Timestamp of the call to the local disk, or 0 while none is pending.</summary>
    public long LocalStartedAt => Volatile.Read(ref localStartedAt);

    public QuorumRequest Begin(
        GuestConnection guest, RequestKind kind, BlockRange range, ReadOnlyMemory<byte> source, RequestFlags flags, RangeLock.Held held)
    {
        (Guest, Kind, Range, Source, Flags, Held) = (guest, kind, range, source, flags, held);

        BegunAt = time.GetTimestamp();
        return this;
    }

    /// <summary>Notes each answer when it comes, also while the call to the local disk has not returned.</summary>
    /// <param name="peers">Empty if the secondary has just been lost.</param>
    public void Forward(PeerReplica[] peers, LocalStart start)
    {
        int count = Math.Max(peers.Length, 1);
        (localStart, confirmation, Remote, hasSeveralPeers) = (start, BlockStatus.Ok, BlockStatus.Ok, count > 1);

        // One count per disk and one for the caller, so that the request cannot complete before all calls were made.
        (pending, unconfirmed) = (count + 2, count);

        // One send takes the intent and its change.
        using IoBatch.Scope batch = IoBatch.Begin();
        for (int i = 0; i < count; i++)
        {
            (legs[i] ??= new(this)).Send(i < peers.Length ? peers[i] : null);
        }
    }

    /// <summary>Timestamp of the forward to that peer, or 0 once it is answered.</summary>
    public long ForwardedAt(PeerReplica peer)
    {
        foreach (Leg? leg in legs)
        {
            if (leg?.Peer == peer && leg.ForwardedAt is not 0 and var forwardedAt)
            {
                return forwardedAt;
            }
        }

        return 0;
    }

    /// <summary>Waits for all answers. The request belongs to the owner from here on.</summary>
    public ValueTask<BlockStatus> Run()
    {
        short version = result.Version;
        if (localStart == LocalStart.AtOnce)
        {
            StartLocal();
        }

        if (IsLastAnswer())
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

    public void Finish(BlockStatus status)
    {
        if (status == BlockStatus.Ok && confirmation != BlockStatus.Ok)
        {
            _ = RepeatAsync();
        }
        else
        {
            result.SetResult(status);
        }
    }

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

    /// <summary>No caller awaits this step, so its exception would go unnoticed.</summary>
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

    private ValueTask<BlockStatus> SendTo(IBlockDevice device) => Kind switch
    {
        RequestKind.Write => device.WriteAsync(Range.Offset, Source, Flags),
        RequestKind.Zero => device.WriteZeroesAsync(Range, Flags),
        _ => device.FlushAsync(),
    };

    /// <summary>A change that the secondary has not confirmed is left to <see cref="Finish"/>.</summary>
    private void StartLocal()
    {
        ValueTask<BlockStatus> call = new(BlockStatus.Ok);
        try
        {
            if (confirmation == BlockStatus.Ok)
            {
                Invariant.Assert(
                    localStart != LocalStart.AfterForward || (unconfirmed == 0 && Remote == BlockStatus.Ok),
                    "the secondary's journal has a change before the primary's disk gets it");
                long started = time.GetTimestamp();
                Volatile.Write(ref localStartedAt, started);
                call = SendTo(local);
                quorum.NoteLinkBlocked(localStart == LocalStart.AtOnce ? TimeSpan.Zero : time.GetElapsedTime(started));
            }
        }
        catch (Exception e)
        {
            // This may be the thread that receives the secondary's answers.
            call = ValueTask.FromException<BlockStatus>(e);
        }

        localAnswer = call.ConfigureAwait(false).GetAwaiter();
        Take(ref localAnswer, onLocal);
    }

    private async Task RepeatAsync()
    {
        BlockStatus status = BlockStatus.Shutdown;
        try
        {
            status = await quorum.Owner.RepeatAsync(this);
        }
        catch (Exception e)
        {
            quorum.Owner.HandleBug(e);
        }

        RunOrStop(() => result.SetResult(status));
    }

    private void Confirmed(BlockStatus status)
    {
        if (status != BlockStatus.Ok)
        {
            confirmation = status;
        }

        if (Interlocked.Decrement(ref unconfirmed) == 0)
        {
            StartLocal();
        }
    }

    private void LocalAnswered()
    {
        Local = StatusOf(ref localAnswer);
        Volatile.Write(ref localStartedAt, 0);
        Answered();
    }

    private void RemoteAnswered(BlockStatus status)
    {
        if (status != BlockStatus.Ok)
        {
            Remote = status;
        }

        if (localStart == LocalStart.AfterForward)
        {
            Confirmed(status);
        }

        Answered();
    }

    private void Answered()
    {
        if (IsLastAnswer())
        {
            quorum.Settle(this);
        }
    }

    private bool IsLastAnswer()
    {
        if (Interlocked.Decrement(ref pending) > 0)
        {
            return false;
        }

        // A failed intent counts as a failed forward.
        Remote = confirmation != BlockStatus.Ok && Remote is BlockStatus.Ok or BlockStatus.NotSupported ? BlockStatus.IoError : Remote;
        return true;
    }

    /// <summary>An exception is a bug of the device. The guest still gets an answer. A failed assertion stops the primary.</summary>
    private BlockStatus StatusOf(ref ConfiguredValueTaskAwaitable<BlockStatus>.ConfiguredValueTaskAwaiter answer)
    {
        try
        {
            BlockStatus status = answer.GetResult();
            answer = default;
            return status;
        }
        catch (InvariantException bug)
        {
            quorum.Owner.HandleBug(bug);
            return BlockStatus.Shutdown;
        }
        catch (Exception)
        {
            return BlockStatus.IoError;
        }
    }
}
