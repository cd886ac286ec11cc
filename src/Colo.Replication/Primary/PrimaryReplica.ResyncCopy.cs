using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Copies the differing ranges to the secondary, in disk order, while the guest writes. One pass is enough, because guest writes are
/// forwarded too. Each chunk is copied under its range lock, so the secondary always gets the newer data last. Holes of both disks
/// are skipped, see <see cref="CommonHoles"/>.
/// </summary>
public sealed partial class PrimaryReplica
{
    internal sealed partial class ResyncCopy
    {
        /// <summary>Chunks in flight, so that reading, sending and writing overlap.</summary>
        private const int Workers = 4;

        /// <summary>Up to this size, a query for holes costs more than reading the zeroes.</summary>
        private const int SmallBytes = 64 << 10;

        /// <summary>A chunk with many holes is copied in parts of so many writes, so that it cannot exceed the flush window.</summary>
        private const int PiecesPerPart = 8;

        /// <summary>A chunk with a bad sector is copied in such pieces, so that only one piece is taken from the secondary.</summary>
        private const int GrainBytes = 4096;

        /// <summary>Limits the range that is locked while a hole of both disks is punched.</summary>
        private const long MaxPunchBytes = 1 << 30;

        /// <summary>Doubles with each read of a bad sector, because a drive may block all I/O for seconds on each attempt.</summary>
        private static readonly TimeSpan FirstReadPause = TimeSpan.FromSeconds(1);
        private static readonly TimeSpan LongestReadPause = TimeSpan.FromSeconds(30);

        private readonly PrimaryReplica primary;
        private readonly PeerReplica attachment;
        private readonly DirtyBitmap toCopy;
        private readonly IBlockDevice local;
        private readonly ReplicaLineage? lineage;
        private readonly bool isRecoveringLostCache;
        private readonly DiskComparison? comparison;
        private readonly ResyncThrottle throttle;
        private readonly FlushWindow window;
        private readonly SemaphoreSlim flushing = new(1);
        private readonly SemaphoreSlim taking = new(1);
        private readonly long totalBytes;
        private readonly PrimaryReplicaOptions options;
        private readonly TimeProvider time;
        private readonly Lock counting = new();
        private readonly long startedAt;
        private readonly DateTimeOffset started;
        private long nextOffset;
        private long doneBytes;
        private long transferredBytes;
        private long zeroBytes;
        private long unthrottledBytes;
        private List<BlockRange> copied = [];
        private long copiedBytes;
        private WriteTotal unflushed;
        private string? failure;
        private string? unreadable;
        private BlockRange? unrecovered;

        public ResyncCopy(PrimaryReplica primary, PeerReplica attachment)
        {
            (this.primary, this.attachment) = (primary, attachment);
            (local, options, time) = (primary.local, primary.options, primary.time);
            lineage = attachment.Mode == AttachMode.Recopy ? null : primary.lineage;
            isRecoveringLostCache = primary.lineage is { Record.MayMissWrites: true };
            toCopy = attachment.ToCopy ?? throw new ArgumentException("there is nothing to copy", nameof(attachment));
            totalBytes = toCopy.SetBytes;
            comparison = NewComparison();
            comparisonWindow = NewComparisonWindow();
            throttle = new ResyncThrottle(() => primary.quorum.Requests, primary.resyncLimit, time);

            // The next window is sent during a flush, so a guest's flush may wait for two. Half of the timeout is left as a margin.
            window = new FlushWindow(options.ResyncChunkBytes, options.ResyncSettleBytes, options.PeerTimeout / 4);
            startedAt = time.GetTimestamp();
            started = time.GetUtcNow();
            Progress = Measure(ResyncState.Copying);
        }

        public ResyncProgress Progress { get; private set; }

        public BlockStatus FailedStatus { get; private set; }

        public string? Failure => failure;

        public bool HasFailedFlush { get; private set; }

        /// <summary>Returns true if every chunk was copied. The data is durable only after a flush of both disks.</summary>
        public async Task<bool> CopyAllAsync()
        {
            Publish(ResyncState.Copying);
            if (attachment.Mode != AttachMode.Recopy && primary.failedResync.WasFull(attachment.Link.PeerNode))
            {
                await PunchHolesAsync();
            }

            CommonHoles holes = NewHoleSearch();
            Task[] workers = new Task[Workers];
            for (int i = 0; i < Workers; i++)
            {
                workers[i] = CopyChunksAsync(holes);
            }

            await Task.WhenAll(workers);
            if (unrecovered is { } lost)
            {
                if (failure is null && !attachment.Link.Lost.IsCompleted && !attachment.Stopped.IsCancellationRequested)
                {
                    primary.NoteUnreadableSecondary();
                }

                Fail(BlockStatus.IoError, $"reading {lost} of the secondary disk: {BlockStatus.IoError}");
            }

            return failure is null && !attachment.Stopped.IsCancellationRequested;
        }

        public void End(bool completed, string? reason = null)
        {
            lock (counting)
            {
                failure = completed ? null : failure ?? reason ?? "the secondary was detached";

                // Count the ranges that guest reads copied out of order.
                doneBytes = completed && attachment.Mode == AttachMode.Recopy ? totalBytes : doneBytes;
            }

            comparison?.Dispose();
            if (completed)
            {
                primary.notComparable = null;
            }

            Publish(completed ? ResyncState.Completed : ResyncState.Interrupted);
            attachment.ResyncEnded.TrySetResult();
        }

        /// <summary>During a recopy, fetches a range that a guest waits for.</summary>
        public async ValueTask<bool> CopyAsync(BlockRange range) => await CopyPartAsync(range, findsHoles: false) is not null;

        /// <summary>Copies the range or its first part. Returns what was copied, or null after a failure.</summary>
        private async ValueTask<BlockRange?> CopyPartAsync(BlockRange range, bool findsHoles)
        {
            await primary.gate.EnterAsync();
            try
            {
                using RangeLock.Held held = await primary.inFlight.AcquireAsync(range);
                if (attachment.Stopped.IsCancellationRequested)
                {
                    return null;
                }

                if (attachment.Mode != AttachMode.Recopy)
                {
                    return await CopyPiecesAsync(findsHoles ? await FindPiecesAsync(range) : [new(range, ExtentKind.Data)]);
                }

                if (!await FetchAsync(range))
                {
                    return null;
                }

                attachment.InDoubt?.Clear(range);
                return range;
            }
            finally
            {
                primary.gate.Exit();
            }
        }

        /// <summary>Frees space on the secondary before any data is copied. Clears no bits, so the copy visits these holes again.</summary>
        private async Task PunchHolesAsync()
        {
            CommonHoles holes = NewHoleSearch();
            long from = 0;
            while (failure is null && !attachment.Stopped.IsCancellationRequested
                && toCopy.TryFindSet(from, out BlockRange chunk, options.ResyncChunkBytes))
            {
                // Preallocated space looks like a hole, so it is punched too.
                chunk = await FindHoleAsync(holes, chunk, MaxPunchBytes) ?? chunk;
                await PunchHolesAsync(chunk);
                from = chunk.End;
            }

            Volatile.Write(ref zeroBytes, 0);
        }

        private async ValueTask PunchHolesAsync(BlockRange chunk)
        {
            await primary.gate.EnterAsync();
            try
            {
                using RangeLock.Held held = await primary.inFlight.AcquireAsync(chunk);
                List<BlockExtent> pieces = [];
                if (await local.GetExtentsAsync(chunk, pieces) != BlockStatus.Ok)
                {
                    return;
                }

                foreach (BlockExtent hole in pieces.Where(piece => (piece.Kind & ExtentKind.Zero) != 0))
                {
                    if (attachment.Stopped.IsCancellationRequested || !await SendZeroesAsync(hole.Range))
                    {
                        return;
                    }
                }
            }
            finally
            {
                primary.gate.Exit();
            }
        }

        private async Task CopyChunksAsync(CommonHoles holes)
        {
            while (failure is null && await TakeRangeAsync(holes) is (var range, var compares))
            {
                if (!await (compares ? CopyDifferencesAsync(range) : CopyAndSettleAsync(range)))
                {
                    return;
                }
            }
        }

        private async ValueTask<bool> CopyAndSettleAsync(BlockRange chunk)
        {
            long began = time.GetTimestamp();
            if (!await CopyChunkAsync(chunk))
            {
                return false;
            }

            lock (counting)
            {
                doneBytes += chunk.Length;
                transferredBytes += chunk.Length;
                unreadable = null;
            }

            Publish(ResyncState.Copying);
            await SettleAsync(chunk);
            await PauseAsync(began);
            return true;
        }

        private ValueTask PauseAsync(long workedSince) =>
            throttle.PauseAsync(Interlocked.Exchange(ref unthrottledBytes, 0), time.GetElapsedTime(workedSince), attachment.Unthrottled);

        private async ValueTask<bool> CopyChunkAsync(BlockRange chunk)
        {
            BlockRange rest = chunk;
            TimeSpan pause = FirstReadPause;
            while (failure is null && !attachment.Stopped.IsCancellationRequested)
            {
                if (await CopyPartAsync(rest, findsHoles: chunk.Length > SmallBytes) is { } part)
                {
                    rest = BlockRange.FromTo(part.End, chunk.End);
                    if (rest.IsEmpty)
                    {
                        return true;
                    }

                    await SettleAsync(chunk: null);
                }
                else if (failure is null && !attachment.Stopped.IsCancellationRequested)
                {
                    // The only copy of this part is unreadable. The other workers continue. A guest write to the sector makes it readable.
                    Publish(ResyncState.Copying);
                    await Task.Delay(pause, time, attachment.Stopped);
                    pause = Longer(pause);
                }
            }

            return false;
        }

        /// <summary>Clears the bits of copied chunks in batches, after a flush of both disks that started after their copy.</summary>
        /// <param name="chunk">The chunk that was just completed, if any.</param>
        private async ValueTask SettleAsync(BlockRange? chunk)
        {
            if (lineage is null)
            {
                return;
            }

            lock (counting)
            {
                if (chunk is { } complete)
                {
                    copied.Add(complete);
                    copiedBytes += complete.Length;
                }

                if (!IsBatchFull())
                {
                    return;
                }
            }

            // The chunks were read from the page cache. Without the local flush, a power loss would revert them on this disk only.
            // A move has no map, so it saves no progress.
            if (await FlushBatchAsync() is { Count: > 0 } batch && attachment.Plan != AttachPlan.Move
                && await local.FlushAsync() == BlockStatus.Ok && await primary.TryStoreSyncPointAsync(attachment))
            {
                lineage.Copied(attachment.Number, batch);
            }
        }

        private bool IsBatchFull() => copiedBytes >= options.ResyncSettleBytes || window.IsFilledBy(unflushed);

        private void NoteUnflushed(int dataBytes)
        {
            lock (counting)
            {
                unflushed = unflushed.Add(dataBytes);
            }
        }

        /// <summary>Waits for the flush of the former batch first, which limits the unflushed data on the secondary.</summary>
        /// <returns>The flushed chunks. Null after a failure, or if another worker has taken them.</returns>
        private async ValueTask<List<BlockRange>?> FlushBatchAsync()
        {
            await flushing.WaitAsync();
            try
            {
                List<BlockRange> batch;
                WriteTotal written;
                lock (counting)
                {
                    if (failure is not null || !IsBatchFull())
                    {
                        return null;
                    }

                    (batch, copied, copiedBytes, written, unflushed) = (copied, [], 0, unflushed, default);
                }

                long began = time.GetTimestamp();
                BlockStatus flushed = await attachment.Link.FlushAsync();
                if (flushed != BlockStatus.Ok)
                {
                    HasFailedFlush = true;
                    Fail(flushed, $"a flush of the secondary during the copy: {flushed}");
                    return null;
                }

                lock (counting)
                {
                    window.Flushed(written, time.GetElapsedTime(began));
                }

                return batch;
            }
            finally
            {
                flushing.Release();
            }
        }

        /// <summary>Returns the next chunk to copy or range to compare, or null at the end. Skips the holes of both disks.</summary>
        private async ValueTask<(BlockRange Range, bool Compares)?> TakeRangeAsync(CommonHoles holes)
        {
            await taking.WaitAsync();
            try
            {
                while (!attachment.Stopped.IsCancellationRequested
                    && toCopy.TryFindSet(nextOffset, out BlockRange chunk, options.ResyncChunkBytes))
                {
                    if (await FindHoleAsync(holes, chunk, long.MaxValue) is not { } hole)
                    {
                        BlockRange? compared = TakeComparison(chunk);
                        nextOffset = (compared ?? chunk).End;
                        return (compared ?? chunk, compared is not null);
                    }

                    nextOffset = hole.End;
                    Skip(hole);
                }

                return null;
            }
            finally
            {
                taking.Release();
            }
        }

        private CommonHoles NewHoleSearch() => new(
            local.LengthBytes,
            Math.Max(options.MinSkippedHoleBytes, toCopy.GrainBytes),
            async (range, extents) => attachment.Mode == AttachMode.Recopy
                ? await primary.quorum.LocalCalls.WaitAsync(local.GetExtentsAsync(range, extents, maxExtents: 1))
                : await local.GetExtentsAsync(range, extents, maxExtents: 1),
            (range, extents) => AnswerAsync(attachment.Link.GetExtentsAsync(range, extents, maxExtents: 1)));

        /// <summary>The grains to copy, from the start of the chunk on, that are a hole of both disks.</summary>
        private async ValueTask<BlockRange?> FindHoleAsync(CommonHoles holes, BlockRange chunk, long maxBytes)
        {
            long length = chunk.Length < options.ResyncChunkBytes ? 0 : Math.Min(await holes.LengthAtAsync(chunk.Offset), maxBytes);
            return length > 0 && toCopy.TryFindSet(chunk.Offset, out BlockRange run, length) && run.Offset == chunk.Offset ? run : null;
        }

        /// <summary>The hole joins the next batch, whose flushes make it durable. It does not fill that batch.</summary>
        private void Skip(BlockRange hole)
        {
            attachment.InDoubt?.Clear(hole);
            Interlocked.Add(ref zeroBytes, hole.Length);
            lock (counting)
            {
                doneBytes += hole.Length;
                if (lineage is not null)
                {
                    copied.Add(hole);
                }
            }

            Publish(ResyncState.Copying);
        }

        /// <summary>
        /// Copies from the secondary. After a crash of the primary the secondary has every acknowledged write. The primary's disk may have
        /// lost some with its machine.
        /// </summary>
        private async ValueTask<bool> FetchAsync(BlockRange range)
        {
            for (long offset = range.Offset; offset < range.End; offset += options.ResyncChunkBytes)
            {
                if (!await FetchPieceAsync(BlockRange.FromTo(offset, Math.Min(offset + options.ResyncChunkBytes, range.End))))
                {
                    return false;
                }
            }

            return true;
        }

        private async ValueTask<bool> FetchPieceAsync(BlockRange piece)
        {
            int length = (int)piece.Length;
            BlockStatus read;
            using (PooledBuffer both = await BufferPool.Shared.RentAsync(2 * length, CancellationToken.None))
            {
                (Memory<byte> theirs, Memory<byte> ours) = (both.Memory[..length], both.Memory[length..]);
                read = await AnswerAsync(attachment.Link.ReadAsync(piece.Offset, theirs));
                if (read == BlockStatus.Ok)
                {
                    Interlocked.Add(ref unthrottledBytes, length);
                    bool isEqual = await primary.quorum.LocalCalls.WaitAsync(local.ReadAsync(piece.Offset, ours)) == BlockStatus.Ok
                        && ours.Span.SequenceEqual(theirs.Span);
                    if (!isEqual && !await primary.WriteBackAsync(piece.Offset, theirs))
                    {
                        primary.RepairFailedWrite(piece);
                        return primary.serve.State == ServeState.Replicating;
                    }

                    return true;
                }
            }

            if (read != BlockStatus.IoError || attachment.Link.Lost.IsCompleted)
            {
                return Fail(read, $"reading {piece} of the secondary disk: {read}");
            }

            if (isRecoveringLostCache && length <= GrainBytes)
            {
                // This disk may lack the content. The copy fails at its end, so that everything else is recovered.
                primary.outOfSync.MarkLocalFailed(piece);
                unrecovered = piece;
                return true;
            }

            // The secondary has an unreadable sector. Nothing shows that this disk has lost a write, and writing the sector repairs it.
            return length > GrainBytes ? await FetchGrainsAsync(piece) : await RepairGrainAsync(piece);
        }

        /// <summary>An ordinary write would fail, because a secondary with a checkpoint reads the old content first.</summary>
        private async ValueTask<bool> RepairGrainAsync(BlockRange grain)
        {
            try
            {
                await using IBlockDevice? repairs = await attachment.Link.OpenRepairsAsync(attachment.Stopped);
                return await CopyPieceAsync(new(grain, ExtentKind.Data), repairs);
            }
            catch (Exception e) when (e is IOException or ReplicationException or OperationCanceledException)
            {
                return Fail(BlockStatus.IoError, $"repairing {grain} of the secondary disk: {e.Message}");
            }
        }

        private async ValueTask<bool> FetchGrainsAsync(BlockRange range)
        {
            for (long offset = range.Offset; offset < range.End; offset += GrainBytes)
            {
                if (!await FetchPieceAsync(BlockRange.FromTo(offset, Math.Min(offset + GrainBytes, range.End))))
                {
                    return false;
                }
            }

            return true;
        }

        /// <summary>Even small holes stay holes. Otherwise the copy could need more space than its source, and never complete.</summary>
        private async ValueTask<List<BlockExtent>> FindPiecesAsync(BlockRange range)
        {
            List<BlockExtent> pieces = [];
            return await local.GetExtentsAsync(range, pieces, PiecesPerPart) == BlockStatus.Ok && pieces.Count > 0
                ? pieces
                : [new(range, ExtentKind.Data)];
        }

        private async ValueTask<BlockRange?> CopyPiecesAsync(List<BlockExtent> pieces)
        {
            foreach (BlockExtent piece in pieces)
            {
                if (!await CopyPieceAsync(piece))
                {
                    return null;
                }
            }

            return BlockRange.FromTo(pieces[0].Range.Offset, pieces[^1].Range.End);
        }

        private async ValueTask<bool> CopyPieceAsync(BlockExtent piece, IBlockDevice? repairs = null)
        {
            if ((piece.Kind & ExtentKind.Zero) != 0)
            {
                return await SendZeroesAsync(piece.Range);
            }

            for (long offset = piece.Range.Offset; offset < piece.Range.End; offset += options.ResyncChunkBytes)
            {
                int length = (int)Math.Min(options.ResyncChunkBytes, piece.Range.End - offset);
                using PooledBuffer buffer = await BufferPool.Shared.RentAsync(length, CancellationToken.None);
                BlockStatus read = await local.ReadAsync(offset, buffer.Memory);
                if (read != BlockStatus.Ok && attachment.Plan == AttachPlan.Move && primary.Attached is { } inSync)
                {
                    read = await inSync.Calls.WaitAsync(inSync.Link.ReadAsync(offset, buffer.Memory));
                }

                if (read != BlockStatus.Ok && attachment.Mode == AttachMode.Recopy)
                {
                    // Neither disk can read this sector. The guest's reads of it fail, until it is written.
                    continue;
                }

                if (read != BlockStatus.Ok)
                {
                    if (length <= GrainBytes)
                    {
                        return CannotRead(new(offset, length), read);
                    }

                    if (!await CopyGrainsAsync(new(offset, length)))
                    {
                        return false;
                    }

                    continue;
                }

                if (repairs is null && buffer.Span.IsAllZero())
                {
                    if (!await SendZeroesAsync(new(offset, length)))
                    {
                        return false;
                    }

                    continue;
                }

                BlockStatus sent = await AnswerAsync((repairs ?? attachment.Link).WriteAsync(offset, buffer.Memory));
                if (sent != BlockStatus.Ok)
                {
                    return Fail(sent, $"copying {length} bytes at {offset}: {sent}");
                }

                Interlocked.Add(ref unthrottledBytes, length);
                NoteUnflushed(length);
            }

            return true;
        }

        private bool CannotRead(BlockRange piece, BlockStatus read)
        {
            string message =
                $"{piece.Length} bytes at offset {piece.Offset} of the primary's disk cannot be read ({read}), and no copy is in sync";
            primary.errors.Report(ReplicationError.PrimaryDisk, read, message);
            lock (counting)
            {
                unreadable =
                    $"{message}. To complete the second copy, write to this place in the guest (restore the file that it belongs to), "
                    + "or repair the disk. If the disk works again, stop the agent, and unmount and mount the pool";
            }

            return false;
        }

        private async ValueTask<bool> CopyGrainsAsync(BlockRange range)
        {
            for (long offset = range.Offset; offset < range.End; offset += GrainBytes)
            {
                if (!await CopyPieceAsync(new(BlockRange.FromTo(offset, Math.Min(offset + GrainBytes, range.End)), ExtentKind.Data)))
                {
                    return false;
                }
            }

            return true;
        }

        private async ValueTask<bool> SendZeroesAsync(BlockRange range)
        {
            BlockStatus sent = await AnswerAsync(ZeroFallback.WriteZeroesAsync(attachment.Link, range, RequestFlags.MayUnmap));
            if (sent != BlockStatus.Ok)
            {
                return Fail(sent, $"zeroing {range}: {sent}");
            }

            Interlocked.Add(ref zeroBytes, range.Length);
            NoteUnflushed(dataBytes: 0);
            return true;
        }

        private ValueTask<BlockStatus> AnswerAsync(ValueTask<BlockStatus> sent) => attachment.Calls.WaitAsync(sent);

        private static TimeSpan Longer(TimeSpan pause) => pause + pause < LongestReadPause ? pause + pause : LongestReadPause;

        private bool Fail(BlockStatus status, string reason)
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

        private void Publish(ResyncState state)
        {
            ResyncProgress progress;
            lock (counting)
            {
                Progress = progress = Measure(state);
            }

            primary.observer.ResyncChanged(progress);
        }

        private ResyncProgress Measure(ResyncState state)
        {
            double seconds = time.GetElapsedTime(startedAt).TotalSeconds;
            long speed = seconds > 0 ? (long)(doneBytes / seconds) : 0;
            return new(state, attachment.Mode, doneBytes, totalBytes, Volatile.Read(ref zeroBytes), speed, started, failure ?? unreadable)
            {
                CopiedBytes = transferredBytes,
            };
        }
    }
}
