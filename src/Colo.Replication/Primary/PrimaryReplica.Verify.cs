using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Compares and repairs both disks while the guest writes, see README.md, "Verify". The first comparison takes no lock, so that no guest
/// write waits. A write in flight may make the checksums differ, so such a block is compared again under its range lock.
/// </summary>
public sealed partial class PrimaryReplica
{
    /// <summary>The largest range whose checksums the secondary returns in one read.</summary>
    private const int VerifyStepBytes = ChecksumDevice.MaxReadBytes / ChecksumDevice.ChecksumBytes * ChecksumDevice.BlockBytes;

    /// <summary>An unreadable block is read in such pieces, so that only the bad ones are taken from the other disk.</summary>
    private const int VerifyGrainBytes = 4096;

    /// <summary>A broken connection may end a read of checksums before the replica notices that the secondary is lost.</summary>
    private static readonly TimeSpan LossIsNoticedWithin = TimeSpan.FromSeconds(1);

    private readonly Lock verifyGuard = new();
    private VerifyRun? verify;

    /// <summary>Progress of the running comparison, or of the last one. Null if there was none since this replica was opened.</summary>
    public VerifyProgress? VerifyProgress => Volatile.Read(ref verify)?.Progress;

    /// <summary>The rate limit of the current or last verify, or 0 for none.</summary>
    public long VerifyBytesPerSecond => Volatile.Read(ref verify)?.Limit.BytesPerSecond ?? 0;

    /// <summary>
    /// Either copy came back from a power loss. It looks the same if its machine was reverted to a snapshot, but then it also lacks
    /// flushed writes, which no map names. Or a repair was interrupted. False while a verify runs.
    /// </summary>
    public bool WantsVerify { get; private set; }

    /// <summary>Bytes that differed, in all comparisons since this replica was opened.</summary>
    public long VerifyDifferentBytes { get; private set; }

    /// <summary>
    /// Returns at once. While a verify runs, a call with its ID only changes the limit, and any other call throws. The limit applies to
    /// each disk and ignores holes. 0 means no limit.
    /// </summary>
    public async ValueTask StartVerifyAsync(Term term, string id, long bytesPerSecond)
    {
        await CheckTermAsync(term);
        lock (verifyGuard)
        {
            if (verify is { Progress: { State: VerifyState.Running } running } latest)
            {
                latest.Limit.BytesPerSecond = latest.Id == id
                    ? bytesPerSecond
                    : throw new ReplicationException(ReplicationFault.WrongState, $"a verify has been running since {running.Started:u}");
                return;
            }

            if (verify is { Id: var latestId, Progress.State: VerifyState.Completed } && latestId == id)
            {
                // A retry of a call that has already completed.
                return;
            }

            if (serve.State != ServeState.Replicating || Attached is not { IsReadable: true } attached || outOfSync.InDoubt is not null)
            {
                throw new ReplicationException(
                    ReplicationFault.WrongState, "the secondary is not in sync, so there is nothing to compare with");
            }

            bool wasWanted = WantsVerify;
            WantsVerify = false;
            VerifyRun run = new(id, attached, LengthBytes, bytesPerSecond, time);
            Volatile.Write(ref verify, run);
            tasks.Own(Task.Run(() => VerifyAsync(run, wasWanted)));
        }
    }

    private async Task VerifyAsync(VerifyRun run, bool wasWanted)
    {
        bool hasEnded = false;
        try
        {
            if (!await CompareAllAsync(run))
            {
                run.End(
                    VerifyState.NotSupported,
                    $"{run.Secondary.Link.PeerNode} offers no checksums of its disk. It is not an agent, or an older one");
            }
            else
            {
                SnapshotComparison? snapshots = await CompareSnapshotsAsync(run);
                string? failure = run.FirstLost is not { } lost ? snapshots?.Failure
                    : $"neither disk can read {run.LostBytes} bytes, the first at offset {lost}. Everything else was compared. "
                        + "Write to this place in the guest (restore the file that it belongs to)";
                run.End(failure is null ? VerifyState.Completed : VerifyState.Failed, failure ?? snapshots?.Repairs);
            }

            hasEnded = true;
        }
        catch (OperationCanceledException)
        {
            WantsVerify |= wasWanted;
            run.End(VerifyState.Interrupted, $"the secondary is no longer attached: {serve.Reason}");
        }
        catch (Exception e)
        {
            // Catch everything. A verify that stays Running would block the next one.
            await Task.Delay(LossIsNoticedWithin, time, run.Secondary.Stopped).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            WantsVerify |= wasWanted;
            run.End(run.Secondary.Stopped.IsCancellationRequested ? VerifyState.Interrupted : VerifyState.Failed, e.Message);
        }

        observer.VerifyEnded(run.Progress);
        try
        {
            await (wasWanted && hasEnded ? lineage!.VerifiedAsync(run.Secondary.Number) : ValueTask.CompletedTask);
        }
        catch (IOException)
        {
            // The verify is repeated after the next attach.
        }
    }

    private async Task<bool> CompareAllAsync(VerifyRun run)
    {
        CancellationToken stopped = run.Secondary.Stopped;
        await using VerifyConnections theirs = new(run.Secondary);
        ChecksumDevice ours = new(local);
        ResyncThrottle throttle = new(() => quorum.Requests, run.Limit, time);
        CommonHoles holes = new(
            LengthBytes,
            options.MinSkippedHoleBytes,
            (range, extents) => local.GetExtentsAsync(range, extents, maxExtents: 1),
            async (range, extents) =>
                await AnswerInTimeAsync(run, run.Secondary.Link.GetExtentsAsync(range, extents, maxExtents: 1).AsTask())
                ?? BlockStatus.IoError);
        long throttled = 0;
        for (long offset = 0; offset < LengthBytes; offset += VerifyStepBytes)
        {
            if (!await theirs.TryOpenAsync(withRepairs: false))
            {
                return false;
            }

            long began = time.GetTimestamp();
            offset = StepAfterHole(new(offset, await holes.LengthAtAsync(offset)));
            BlockRange step = BlockRange.FromTo(offset, Math.Min(offset + VerifyStepBytes, LengthBytes));
            foreach (BlockRange block in await FindDifferencesAsync(run, ours, theirs, step, isLocked: false) ?? BlocksOf(step))
            {
                if (!await theirs.TryOpenAsync(withRepairs: true))
                {
                    return false;
                }

                await RepairIfDifferentAsync(run, ours, theirs, block);
            }

            run.CheckedBytes = step.End;
            run.ForgetStep();
            await NoteRepairAsync(run, isPending: false);
            await throttle.PauseAsync(ours.BytesRead - throttled, time.GetElapsedTime(began), stopped);
            throttled = ours.BytesRead;
            stopped.ThrowIfCancellationRequested();
        }

        return true;
    }

    private async Task<SnapshotComparison?> CompareSnapshotsAsync(VerifyRun run)
    {
        if (options.Disk is not LayeredDisk layers)
        {
            return null;
        }

        SnapshotComparison comparison =
            new(layers, run.Secondary.Link.OpenSnapshotCheckAsync, new(() => quorum.Requests, run.Limit, time), time);
        await comparison.RunAsync(run.Secondary.Stopped);
        return comparison;
    }

    /// <summary>
    /// Returns the offset of the next step. The secondary drops its cache for a window when it reads that window's first step. So that
    /// step is not skipped in the window in which the hole ends.
    /// </summary>
    private long StepAfterHole(BlockRange hole)
    {
        long end = Math.Min(hole.End, LengthBytes - 1);
        long window = end / ChecksumDevice.DropCacheBytes * ChecksumDevice.DropCacheBytes;
        return window >= hole.Offset ? window : end / VerifyStepBytes * VerifyStepBytes;
    }

    /// <summary>Reads the checksums of both disks at the same time.</summary>
    /// <returns>The blocks that differ. Null if a disk could not be read, or the secondary did not answer in time.</returns>
    private async Task<IReadOnlyList<BlockRange>?> FindDifferencesAsync(
        VerifyRun run, ChecksumDevice ours, VerifyConnections theirs, BlockRange range, bool isLocked)
    {
        // The caller may have been resumed on a thread that answers requests of the guest, which must not compute checksums.
        await Task.Yield();
        BlockRange[] blocks = BlocksOf(range);
        long offset = range.Offset / ChecksumDevice.BlockBytes * ChecksumDevice.ChecksumBytes;

        // Not pooled, because a read that timed out may still write to it.
        byte[] remote = new byte[blocks.Length * ChecksumDevice.ChecksumBytes];
        byte[] own = new byte[remote.Length];
        Task<BlockStatus> remoteRead = theirs.Checksums!.ReadAsync(offset, remote).AsTask();
        ValueTask<BlockStatus> ownRead = ours.ReadAsync(offset, own);
        BlockStatus ownStatus = await (isLocked ? quorum.LocalCalls.WaitAsync(ownRead) : ownRead);
        if (!isLocked && ownStatus == BlockStatus.Ok)
        {
            run.AwaitSecondary(range);
        }

        theirs.LastRead = await AnswerInTimeAsync(run, remoteRead);
        if (ownStatus != BlockStatus.Ok || theirs.LastRead != BlockStatus.Ok)
        {
            return null;
        }

        List<BlockRange> different = [];
        for (int i = 0; i < blocks.Length; i++)
        {
            Range checksum = (i * ChecksumDevice.ChecksumBytes)..((i + 1) * ChecksumDevice.ChecksumBytes);
            if (!own.AsSpan(checksum).SequenceEqual(remote.AsSpan(checksum)))
            {
                different.Add(blocks[i]);
            }
        }

        return different;
    }

    /// <summary>Null after the peer timeout. That counts as unreadable, because a drive may try a bad sector for much longer.</summary>
    private async Task<BlockStatus?> AnswerInTimeAsync(VerifyRun run, Task<BlockStatus> remoteRead)
    {
        try
        {
            return await remoteRead.WaitAsync(options.PeerTimeout, time, run.Secondary.Stopped);
        }
        catch (TimeoutException)
        {
            return null;
        }
    }

    private static BlockRange[] BlocksOf(BlockRange range) => [.. Split(range, ChecksumDevice.BlockBytes)];

    private static IEnumerable<BlockRange> Split(BlockRange range, int pieceBytes)
    {
        for (long offset = range.Offset; offset < range.End; offset += pieceBytes)
        {
            yield return BlockRange.FromTo(offset, Math.Min(offset + pieceBytes, range.End));
        }
    }

    /// <summary>Compares one block again while no write to it is under way, and copies it to the secondary if it differs.</summary>
    private async Task RepairIfDifferentAsync(VerifyRun run, ChecksumDevice ours, VerifyConnections theirs, BlockRange block)
    {
        await gate.EnterAsync();
        try
        {
            using RangeLock.Held held = await inFlight.AcquireAsync(block);
            IReadOnlyList<BlockRange>? different = await FindDifferencesAsync(run, ours, theirs, block, isLocked: true);
            if (different is { Count: 0 })
            {
                return;
            }

            // When a forward fails, its range is unlocked before the secondary is detached. Such a difference is not damage.
            if (serve.State != ServeState.Replicating || run.Secondary.Stopped.IsCancellationRequested)
            {
                throw new OperationCanceledException();
            }

            if (outOfSync.LocalFailed?.IsAnySet(block) == true)
            {
                // Only the secondary has it, and ReadRepair copies it back.
                return;
            }

            if (different is null)
            {
                await RepairUnreadableAsync(run, theirs, block);
                return;
            }

            AddDifference(run, block);
            await NoteAndRepairAsync(run, theirs, block);
        }
        finally
        {
            gate.Exit();
        }
    }

    /// <summary>Compares a block without checksums, grain by grain.</summary>
    private async Task RepairUnreadableAsync(VerifyRun run, VerifyConnections theirs, BlockRange block)
    {
        bool isReadable = true;
        bool differs = false;
        foreach (BlockRange grain in Split(block, VerifyGrainBytes))
        {
            // Not pooled, because a read that timed out may still write to it.
            byte[] remoteContent = new byte[grain.Length];
            byte[] ownContent = new byte[grain.Length];
            Task<BlockStatus> remoteRead = run.Secondary.Link.ReadAsync(grain.Offset, remoteContent).AsTask();
            BlockStatus own = await quorum.LocalCalls.WaitAsync(local.ReadAsync(grain.Offset, ownContent));
            BlockStatus? remote = await AnswerInTimeAsync(run, remoteRead);
            isReadable &= own == BlockStatus.Ok && remote == BlockStatus.Ok;
            switch (own, remote)
            {
                case (BlockStatus.Ok, BlockStatus.Ok) when ownContent.AsSpan().SequenceEqual(remoteContent):
                    break;
                case (BlockStatus.Ok, BlockStatus.Ok):
                    if (!differs)
                    {
                        differs = true;
                        AddDifference(run, block);
                    }

                    await NoteAndRepairAsync(run, theirs, grain);
                    break;
                case (BlockStatus.Ok, _):
                    await NoteAndRepairAsync(run, theirs, grain);
                    run.RepairedBytes += grain.Length;
                    break;
                case (_, BlockStatus.Ok):
                    ReportOnce(run, grain, own);
                    RepairFailedRead(grain);
                    run.RepairedBytes += grain.Length;
                    break;
                default:
                    run.AddLost(grain);
                    break;
            }
        }

        if (isReadable && theirs.LastRead is not (null or BlockStatus.Ok))
        {
            // The next blocks would fail in the same way, and the whole disk would be read over the network.
            throw new ReplicationException(
                ReplicationFault.Failed, $"the checksums of {block} could not be read, but both disks can read it");
        }
    }

    private void AddDifference(VerifyRun run, BlockRange block)
    {
        run.AddDifference(block);
        VerifyDifferentBytes += block.Length;
    }

    private async Task NoteAndRepairAsync(VerifyRun run, VerifyConnections theirs, BlockRange block)
    {
        await NoteRepairAsync(run, isPending: true);
        await RepairSecondaryAsync(run.Secondary.Link, theirs.Repairs, block);
    }

    /// <summary>No map names a block that differs. If the process ends before its repair does, only another verify finds it.</summary>
    private async ValueTask NoteRepairAsync(VerifyRun run, bool isPending)
    {
        if (lineage is null || run.HasNotedRepair == isPending)
        {
            return;
        }

        try
        {
            await lineage.NoteRepairAsync(isPending);
            run.HasNotedRepair = isPending;
        }
        catch (IOException)
        {
            // The repair does not depend on the note.
        }
    }

    /// <summary>A disk that fails everywhere would fill the log.</summary>
    private void ReportOnce(VerifyRun run, BlockRange grain, BlockStatus status)
    {
        if (!run.HasReported)
        {
            run.HasReported = true;
            errors.Report(
                ReplicationError.PrimaryDisk,
                status,
                $"verify: {grain} of the primary disk cannot be read, and is copied from the secondary: {status}");
        }
    }

    /// <param name="target">Gets the write. It is the link, or a second connection to the same disk.</param>
    private async Task RepairSecondaryAsync(IReplicationLink link, IBlockDevice target, BlockRange block)
    {
        using PooledBuffer buffer = await BufferPool.Shared.RentAsync((int)block.Length);
        BlockStatus read = await quorum.LocalCalls.WaitAsync(local.ReadAsync(block.Offset, buffer.Memory));
        if (read != BlockStatus.Ok)
        {
            throw Failed($"reading {block} of the primary disk", read);
        }

        // Linux returns older content after a failed writeback, and reports that only to a flush. The secondary has the right data then.
        BlockStatus flushed = await quorum.LocalCalls.WaitAsync(local.FlushAsync());
        if (flushed != BlockStatus.Ok)
        {
            throw Failed("flushing the primary disk", flushed);
        }

        string what = $"copying {block} to {link.PeerNode}";

        // The second connection may outlive the link. It must not carry a write of the degraded primary.
        bool isDetached = link.Lost.IsCompleted || link != Attached?.Link;
        BlockStatus sent = isDetached ? BlockStatus.Shutdown : await SendAsync(link, target, block, buffer, what);

        // The activity log covers only guest writes, so the secondary could lose an unflushed repair unnoticed.
        sent = sent == BlockStatus.Ok ? await FlushSecondaryAsync(link) : sent;
        if (sent == BlockStatus.Ok)
        {
            return;
        }

        // A secondary that is known to differ is not in sync. The caller keeps the range until the map of changed blocks has it, so that
        // the next resync copies it.
        ForwardFailed($"verify: {what}: {sent}", sent, isFlush: true);
        await UntilNotSuspendedAsync();
        throw Failed(what, sent);
    }

    private async Task<BlockStatus> SendAsync(
        IReplicationLink link, IBlockDevice target, BlockRange block, PooledBuffer content, string what)
    {
        Task<BlockStatus> sent = (content.Span.IsAllZero()
            ? ZeroFallback.WriteZeroesAsync(target, block, RequestFlags.MayUnmap)
            : target.WriteAsync(block.Offset, content.Memory)).AsTask();
        try
        {
            return await WaitForPeerAsync(sent);
        }
        catch (TimeoutException)
        {
            // Guest writes to the block wait for this one. It ends when its connection is closed. The degrade closes the link.
            ForwardFailed($"verify: {what} has not been answered for {options.PeerTimeout.TotalSeconds:0} s", BlockStatus.IoError);
            await (ReferenceEquals(target, link) ? ValueTask.CompletedTask : target.DisposeAsync());
            await sent;
            return BlockStatus.Shutdown;
        }
    }

    private async Task UntilNotSuspendedAsync()
    {
        Task changed = serve.Changed;
        while (serve.State == ServeState.Suspended)
        {
            await changed;
            changed = serve.Changed;
        }
    }

    private static ReplicationException Failed(string what, BlockStatus status) => new(ReplicationFault.Failed, $"{what} failed: {status}");

    /// <summary>The connections that a verify uses beside the link.</summary>
    private sealed class VerifyConnections(PeerReplica secondary) : IAsyncDisposable
    {
        private IBlockDevice? repairs;

        public IBlockDevice? Checksums { get; private set; }

        /// <summary>The result of the last read of checksums. Null if it timed out.</summary>
        public BlockStatus? LastRead { get; set; }

        public IBlockDevice Repairs => repairs ?? secondary.Link;

        /// <summary>Reconnects after a failed read, because a read that stays unanswered ends its connection. Hold no lock.</summary>
        /// <returns>False if the secondary offers no checksums.</returns>
        public async ValueTask<bool> TryOpenAsync(bool withRepairs)
        {
            if (LastRead != BlockStatus.Ok)
            {
                await (Checksums?.DisposeAsync() ?? ValueTask.CompletedTask);
                Checksums = null;
                Checksums = await secondary.Link.OpenChecksumsAsync(secondary.Stopped);
            }

            if (!withRepairs && repairs is { } idle)
            {
                // It could break unnoticed. The next repair would then count as a failure of the secondary.
                repairs = null;
                await idle.DisposeAsync();
            }

            repairs ??= withRepairs ? await secondary.Link.OpenRepairsAsync(secondary.Stopped) : null;
            return Checksums is not null;
        }

        public async ValueTask DisposeAsync()
        {
            await (repairs?.DisposeAsync() ?? ValueTask.CompletedTask);
            await (Checksums?.DisposeAsync() ?? ValueTask.CompletedTask);
        }
    }

    private sealed class VerifyRun(string id, PeerReplica secondary, long totalBytes, long bytesPerSecond, TimeProvider time)
    {
        private readonly DateTimeOffset started = time.GetUtcNow();
        private long? firstDifference;
        private VerifyProgress? ended;
        private volatile Step? step;

        private sealed record Step(BlockRange Range, long Since);

        /// <summary>
        /// A range that the primary has read, but the secondary is late with. A bad sector can block its disk until it is detached. The
        /// resync must then overwrite this range, or every verify would end there.
        /// </summary>
        public BlockRange? LateRange => step is { } last && time.GetElapsedTime(last.Since) >= SlowDiskCall ? last.Range : null;

        public string Id => id;

        public PeerReplica Secondary => secondary;

        public ResyncLimit Limit { get; } = new(bytesPerSecond);

        public long CheckedBytes { get; set; }

        public long DifferentBytes { get; private set; }

        public long RepairedBytes { get; set; }

        public bool HasNotedRepair { get; set; }

        public bool HasReported { get; set; }

        public long LostBytes { get; private set; }

        public long? FirstLost { get; private set; }

        public VerifyProgress Progress => Volatile.Read(ref ended) ?? Measure(VerifyState.Running, null, null);

        public void AwaitSecondary(BlockRange range) => step = new(range, time.GetTimestamp());

        public void ForgetStep() => step = null;

        public void AddDifference(BlockRange block)
        {
            firstDifference ??= block.Offset;
            DifferentBytes += block.Length;
        }

        public void AddLost(BlockRange range)
        {
            FirstLost ??= range.Offset;
            LostBytes += range.Length;
        }

        public void End(VerifyState state, string? failure = null) => Volatile.Write(ref ended, Measure(state, time.GetUtcNow(), failure));

        private VerifyProgress Measure(VerifyState state, DateTimeOffset? end, string? failure) =>
            new(id, state, CheckedBytes, totalBytes, DifferentBytes, firstDifference, started, end, failure, RepairedBytes);
    }
}
