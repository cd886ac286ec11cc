using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// One pass over the ranges in which a peer may differ, in disk order, while the guest writes. One pass is enough, because guest writes are
/// forwarded too. Each chunk is copied under its range lock, so the newer data always comes last. Holes of both disks are skipped, and long
/// ranges are compared first. See README.md, "Resync".
/// </summary>
internal abstract class Resync : IPeerResync
{
    /// <summary>A chunk with a bad sector is copied in such pieces, so that only one piece is affected.</summary>
    protected const int GrainBytes = 4096;

    /// <summary>Chunks in flight, so that reading, sending and writing overlap.</summary>
    private const int Workers = 4;

    /// <summary>Up to this size, a query for holes costs more than reading the zeroes.</summary>
    private const int SmallBytes = 64 << 10;

    private const int ChunksPerComparison = DigestDevice.MaxRangeBytes / PrimaryReplicaOptions.DefaultResyncChunkBytes;

    /// <summary>Equal bytes fill a batch so much more slowly. A flush of both disks takes longer than comparing them again.</summary>
    private const int EqualBytesPerCopiedByte = 32;

    /// <summary>A rotating disk reads this much for every worker in time, even with a seek for each grain.</summary>
    private const int SmallestComparisonBytes = 256 << 10;

    /// <summary>Doubles with each read of a bad sector, because a drive may block all I/O for seconds on each attempt.</summary>
    private static readonly Backoff ReadPauses = new(TimeSpan.FromSeconds(1), TimeSpan.FromSeconds(30));

    private readonly Resyncs owner;
    private readonly ResyncThrottle throttle;
    private readonly SemaphoreSlim taking = new(1);
    private readonly Lock counting = new();

    /// <summary>Null for a full copy. Its secondary is empty, or the user wants every block to be written again.</summary>
    private readonly DiskComparison? comparison;

    /// <summary>Sizes the comparisons by their duration, because a read of digests has a timeout.</summary>
    private readonly FlushWindow comparisonWindow;
    private readonly long totalBytes;
    private readonly long startedAt;
    private readonly DateTimeOffset started;
    private long nextOffset;
    private long comparedUpTo = -1;
    private long doneBytes;
    private long transferredBytes;
    private long zeroBytes;
    private long unthrottledBytes;
    private string? failure;
    private string? unreadable;

    protected Resync(Resyncs owner, PeerReplica peer)
    {
        (this.owner, Peer) = (owner, peer);
        ToCopy = peer.ToCopy ?? throw new ArgumentException("there is nothing to copy", nameof(peer));
        totalBytes = ToCopy.SetBytes;
        comparison = peer.Mode == AttachMode.Full ? null : new(Disk.Device, peer, Tasks, IsRecopy ? Disk.Watched : null);
        comparisonWindow = new(
            Math.Min(Options.ResyncChunkBytes, SmallestComparisonBytes),
            Math.Min((long)ChunksPerComparison * Options.ResyncChunkBytes, DigestDevice.MaxRangeBytes),
            PendingCalls.DiskTimeout / 4);
        throttle = new(() => Disk.GuestRequests, owner.Limit, Time);
        (startedAt, started) = (Time.GetTimestamp(), Time.GetUtcNow());
        Progress = Measure(ResyncState.Copying);
    }

    public ResyncProgress Progress { get; private set; }

    public BlockStatus FailedStatus { get; private set; }

    public string? Failure => failure;

    public bool HasFailedFlush { get; protected set; }

    protected PeerReplica Peer { get; }

    protected DirtyBitmap ToCopy { get; }

    protected OwnDisk Disk => owner.Disk;

    protected PrimaryReplicaOptions Options => owner.Context.Options;

    protected TimeProvider Time => owner.Context.Time;

    protected OwnedTasks Tasks => owner.Context.Tasks;

    protected bool Continues => failure is null && !Peer.Stopped.IsCancellationRequested;

    private bool IsRecopy => Peer.Mode == AttachMode.Recopy;

    /// <summary>Returns true if every chunk was copied. The data is durable only after a flush of both disks.</summary>
    public async Task<bool> CopyAllAsync()
    {
        Publish(ResyncState.Copying);
        await BeginAsync();
        Volatile.Write(ref zeroBytes, 0);
        CommonHoles holes = NewHoleSearch();
        await Task.WhenAll(Enumerable.Range(0, Workers).Select(_ => Tasks.GuardAsync(CopyChunksAsync(holes)).AsTask()));
        EndPass();
        return Continues;
    }

    public void End(bool completed, string? reason = null)
    {
        lock (counting)
        {
            failure = completed ? null : failure ?? reason ?? "the secondary was detached";

            // Count the ranges that guest reads copied out of order.
            doneBytes = completed && IsRecopy ? totalBytes : doneBytes;
        }

        comparison?.Dispose();
        if (completed)
        {
            owner.ForgetFailedComparisons();
        }

        Publish(completed ? ResyncState.Completed : ResyncState.Interrupted);
        Peer.ResyncEnded.TrySetResult();
    }

    protected virtual Task BeginAsync() => Task.CompletedTask;

    protected virtual void EndPass()
    {
    }

    /// <summary>Copies the locked range or its first part. Returns what was copied, or null after a failure.</summary>
    protected abstract ValueTask<BlockRange?> CopyLockedAsync(BlockRange range, bool findsHoles);

    /// <summary>The range is equal now, but maybe only in a page cache.</summary>
    /// <param name="weightBytes">Its share of the work between two calls that save the progress.</param>
    protected abstract void NoteEqual(BlockRange range, long weightBytes);

    /// <summary>Makes the progress durable, if enough has accumulated.</summary>
    protected virtual ValueTask SettleAsync() => default;

    protected async ValueTask<BlockRange?> CopyPartAsync(BlockRange range, bool findsHoles)
    {
        using OwnDisk.Locked locked = await Disk.LockAsync(range);
        return Peer.Stopped.IsCancellationRequested ? null : await CopyLockedAsync(range, findsHoles);
    }

    protected CommonHoles NewHoleSearch() => new(
        Disk.Device.LengthBytes,
        Math.Max(Options.MinSkippedHoleBytes, ToCopy.GrainBytes),
        (range, extents) => IsRecopy
            ? Disk.Watched.WaitAsync(Disk.Device.GetExtentsAsync(range, extents, maxExtents: 1))
            : Disk.Device.GetExtentsAsync(range, extents, maxExtents: 1),
        (range, extents) => Peer.Calls.WaitAsync(Peer.Link.GetExtentsAsync(range, extents, maxExtents: 1)));

    /// <summary>The grains to copy, from the start of the chunk on, that are a hole of both disks.</summary>
    protected async ValueTask<BlockRange?> FindHoleAsync(CommonHoles holes, BlockRange chunk, long maxBytes)
    {
        long length = chunk.Length < Options.ResyncChunkBytes ? 0 : Math.Min(await holes.LengthAtAsync(chunk.Offset), maxBytes);
        return length > 0 && ToCopy.TryFindSet(chunk.Offset, out BlockRange run, length) && run.Offset == chunk.Offset ? run : null;
    }

    /// <param name="repairs">A second connection, which gets even zeroes as data. Null means the link.</param>
    protected async ValueTask<bool> SendAsync(long offsetBytes, Memory<byte> content, IBlockDevice? repairs = null)
    {
        if (repairs is null && content.Span.IsAllZero())
        {
            return await SendZeroesAsync(new(offsetBytes, content.Length));
        }

        Tasks.Assert(Disk.IsLocked(new(offsetBytes, content.Length)), "a resync cannot overwrite a newer write");
        BlockStatus sent = await Peer.Calls.WaitAsync((repairs ?? Peer.Link).WriteAsync(offsetBytes, content));
        if (sent != BlockStatus.Ok)
        {
            return Fail(sent, $"copying {content.Length} bytes at {offsetBytes}: {sent}");
        }

        NoteTransfer(content.Length);
        NoteSent(content.Length);
        return true;
    }

    protected async ValueTask<bool> SendZeroesAsync(BlockRange range)
    {
        Tasks.Assert(Disk.IsLocked(range), "a resync cannot zero a newer write");
        BlockStatus sent = await Peer.Calls.WaitAsync(ZeroFallback.WriteZeroesAsync(Peer.Link, range, RequestFlags.MayUnmap));
        if (sent != BlockStatus.Ok)
        {
            return Fail(sent, $"zeroing {range}: {sent}");
        }

        Interlocked.Add(ref zeroBytes, range.Length);
        NoteSent(dataBytes: 0);
        return true;
    }

    protected virtual void NoteSent(int dataBytes)
    {
    }

    /// <summary>These bytes count towards the rate limit.</summary>
    protected void NoteTransfer(long bytes) => Interlocked.Add(ref unthrottledBytes, bytes);

    /// <summary>The progress shows the advice until a chunk has been copied.</summary>
    protected void NoteUnreadable(string advice) => Volatile.Write(ref unreadable, advice);

    protected bool Fail(BlockStatus status, string reason)
    {
        lock (counting)
        {
            if (failure is null)
            {
                (failure, FailedStatus) = (reason, status);
            }
        }

        return false;
    }

    private async ValueTask CopyChunksAsync(CommonHoles holes)
    {
        while (failure is null && await TakeRangeAsync(holes) is (var range, var compares))
        {
            if (!await (compares ? CopyDifferencesAsync(range) : CopyAndSettleAsync(range)))
            {
                return;
            }
        }
    }

    /// <summary>Returns the next chunk to copy or range to compare, or null at the end. Skips the holes of both disks.</summary>
    private async ValueTask<(BlockRange Range, bool Compares)?> TakeRangeAsync(CommonHoles holes)
    {
        using Scope turn = await taking.LockAsync(CancellationToken.None);
        while (!Peer.Stopped.IsCancellationRequested
            && ToCopy.TryFindSet(nextOffset, out BlockRange chunk, Options.ResyncChunkBytes))
        {
            Tasks.Assert(chunk.End > nextOffset, "a resync makes one pass in disk order");
            if (await FindHoleAsync(holes, chunk, long.MaxValue) is not { } hole)
            {
                BlockRange? compared = TakeComparison(chunk);
                nextOffset = (compared ?? chunk).End;
                return (compared ?? chunk, compared is not null);
            }

            nextOffset = hole.End;
            Interlocked.Add(ref zeroBytes, hole.Length);
            CountEqual([hole], bytesPerWeight: long.MaxValue);
        }

        return null;
    }

    /// <summary>The range to compare from the start of this chunk, if any. A short run is cheaper to copy.</summary>
    private BlockRange? TakeComparison(BlockRange chunk)
    {
        long maxBytes;
        lock (counting)
        {
            // Round up, because only a comparison that fills the window lets it grow.
            maxBytes = (comparisonWindow.Bytes + ToCopy.GrainBytes - 1) / ToCopy.GrainBytes * ToCopy.GrainBytes;
        }

        bool isInDoubt = chunk.Length >= Options.ResyncChunkBytes || chunk.Offset == comparedUpTo
            || (IsRecopy && chunk.Length >= ResyncDecision.InDoubtGrainBytes);
        if (!isInDoubt || comparison is not { IsAvailable: true } || !ToCopy.TryFindSet(chunk.Offset, out BlockRange run, maxBytes)
            || !owner.MayCompare(run))
        {
            return null;
        }

        comparedUpTo = run.End;
        return run;
    }

    private async ValueTask<bool> CopyDifferencesAsync(BlockRange range)
    {
        long began = Time.GetTimestamp();
        List<ComparedRange>? parts = await comparison!.CompareAsync(range);
        lock (counting)
        {
            comparisonWindow.Flushed(new(parts is null ? 0 : range.Length, Writes: 0), Time.GetElapsedTime(began));
        }

        if (parts is not null)
        {
            NoteTransfer(GrainDigests.BytesFor(range.Length));
            CountEqual(parts.Where(part => part.IsEqual).Select(part => part.Range), EqualBytesPerCopiedByte);
            await SettleAsync();
            await PauseAsync(began);
        }
        else if (comparison.IsAvailable)
        {
            owner.NoteFailedComparison(range);
        }

        IEnumerable<BlockRange> different = parts?.Where(part => !part.IsEqual).Select(part => part.Range) ?? [range];
        foreach (BlockRange chunk in different.SelectMany(part => part.Split(Options.ResyncChunkBytes)))
        {
            if (!await CopyAndSettleAsync(chunk))
            {
                return false;
            }
        }

        // A grain of this bitmap can span several parts.
        Peer.InDoubt?.Clear(range);
        return true;
    }

    private void CountEqual(IEnumerable<BlockRange> equal, long bytesPerWeight)
    {
        foreach (BlockRange range in equal)
        {
            NoteEqual(range, range.Length / bytesPerWeight);
            Interlocked.Add(ref doneBytes, range.Length);
        }

        Publish(ResyncState.Copying);
    }

    private async ValueTask<bool> CopyAndSettleAsync(BlockRange chunk)
    {
        long began = Time.GetTimestamp();
        if (!await CopyChunkAsync(chunk))
        {
            return false;
        }

        Interlocked.Add(ref transferredBytes, chunk.Length);
        Volatile.Write(ref unreadable, null);
        CountEqual([chunk], bytesPerWeight: 1);
        await SettleAsync();
        await PauseAsync(began);
        return true;
    }

    private ValueTask PauseAsync(long workedSince) =>
        throttle.PauseAsync(Interlocked.Exchange(ref unthrottledBytes, 0), Time.GetElapsedTime(workedSince), Peer.Unthrottled);

    private async ValueTask<bool> CopyChunkAsync(BlockRange chunk)
    {
        BlockRange rest = chunk;
        TimeSpan pause = ReadPauses.First;
        while (Continues)
        {
            if (await CopyPartAsync(rest, findsHoles: chunk.Length > SmallBytes) is { } part)
            {
                rest = BlockRange.FromTo(part.End, chunk.End);
                if (rest.IsEmpty)
                {
                    return true;
                }

                await SettleAsync();
            }
            else if (Continues)
            {
                // The only copy of this part is unreadable. The other workers continue. A guest write to the sector makes it readable.
                Publish(ResyncState.Copying);
                await Task.Delay(pause, Time, Peer.Stopped);
                pause = ReadPauses.After(pause);
            }
        }

        return false;
    }

    private void Publish(ResyncState state)
    {
        ResyncProgress progress;
        lock (counting)
        {
            Progress = progress = Measure(state);
        }

        owner.Context.Observer.ResyncChanged(progress);
    }

    private ResyncProgress Measure(ResyncState state)
    {
        double seconds = Time.GetElapsedTime(startedAt).TotalSeconds;
        long speed = seconds > 0 ? (long)(doneBytes / seconds) : 0;
        return new(state, Peer.Mode, doneBytes, totalBytes, Volatile.Read(ref zeroBytes), speed, started, failure ?? unreadable)
        {
            CopiedBytes = transferredBytes,
        };
    }
}
