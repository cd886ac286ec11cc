using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Compares this disk with that of each peer in turn, and repairs them, see README.md, "Verify". The first comparison takes no lock, so
/// that no guest
/// write waits. A write in flight may make the checksums differ, so such a block is compared again under its range lock.
/// </summary>
internal sealed class VerifyRun(
    string id, PeerReplica[] peers, PrimaryContext context, OwnDisk disk, ReadRepair repair, CancellationToken stopped)
    : VerifyJob(id, context, disk.Device.LengthBytes, stopped)
{
    /// <summary>The largest range whose checksums the secondary returns in one read.</summary>
    private const int StepBytes = ChecksumDevice.MaxReadBytes / ChecksumDevice.ChecksumBytes * ChecksumDevice.BlockBytes;

    /// <summary>An unreadable block is read in such pieces, so that only the bad ones are taken from the other disk.</summary>
    private const int GrainBytes = 4096;

    /// <summary>These are repaired one by one, without the rate limit.</summary>
    private const int MaxFirstGrains = 1024;

    /// <summary>The verify fails if the repair of the primary's disk makes no progress for so long.</summary>
    private static readonly TimeSpan RepairTimeout = TimeSpan.FromSeconds(20);

    private static readonly TimeSpan RepairPoll = TimeSpan.FromMilliseconds(100);

    private readonly TimeProvider time = context.Time;
    private readonly ChecksumDevice ours = new(disk.Device);
    private readonly Connections[] rounds = [.. peers.Select(peer => new Connections(peer, new(context, disk, peer)))];
    private readonly Vote vote = new(context, repair, peers);
    private RangeList lost = new();
    private int round;
    private bool hasNotedRepair;
    private bool hasReported;
    private volatile Step? awaited;

    private sealed record Step(BlockRange Range, long Since);

    /// <summary>Ranges that a copy has reported as damaged. They would otherwise wait for hours on a large disk.</summary>
    public IReadOnlyList<BlockRange> First { get; init; } = [];

    public override long UnsavedBytes => rounds.Sum(each => each.Saver.UnsavedBytes);

    public override BlockRange? LateRange =>
        awaited is { } last && time.GetElapsedTime(last.Since) >= PendingCalls.SlowDiskCall ? last.Range : null;

    private long LengthBytes => disk.Device.LengthBytes;

    private PeerReplica Secondary => peers[round];

    private Connections Theirs => rounds[round];

    protected override async Task<(VerifyState State, string? Message)> WorkAsync()
    {
        List<SnapshotComparison?> snapshots = [];
        for (int next = 0; next < peers.Length; next++)
        {
            (round, lost) = (next, new());
            if (!await CompareAllAsync())
            {
                return (VerifyState.NotSupported, $"{Secondary.Link.PeerNode} offers no checksums of its disk. It is not an agent");
            }

            // The snapshots read the unchanged blocks from the disk.
            await UntilPrimaryIsRepairedAsync();
            snapshots.Add(await CompareSnapshotsAsync());
        }

        string? unreadable = lost.Bytes == 0 ? null
            : $"{(peers.Length > 1 ? "no" : "neither")} disk can read {lost}. Everything else was compared. "
                + "Write to these places in the guest (restore their files)";
        string? failure = Sentences([unreadable, .. rounds.Select(each => each.Saver.Failure), .. snapshots.Select(each => each?.Failure)]);
        return failure is null
            ? (VerifyState.Completed,
                Sentences([vote.Summary, .. snapshots.SelectMany(each => new[] { each?.Repairs, each?.Differences })]))
            : (VerifyState.Failed, failure);
    }

    private async Task<bool> CompareAllAsync()
    {
        await using Connections opened = Theirs;
        ResyncThrottle throttle = new(() => disk.GuestRequests, Limit, time);
        CommonHoles holes = new(
            LengthBytes,
            Context.Options.MinSkippedHoleBytes,
            (range, extents) => disk.Device.GetExtentsAsync(range, extents, maxExtents: 1),
            async (range, extents) =>
                await AnswerInTimeAsync(Secondary.Link.GetExtentsAsync(range, extents, maxExtents: 1).AsTask())
                ?? BlockStatus.IoError);
        await RepairFirstAsync();
        long throttled = 0;
        for (long offset = 0; offset < LengthBytes; offset += StepBytes)
        {
            if (!await Theirs.TryOpenAsync(withRepairs: false))
            {
                return false;
            }

            long began = time.GetTimestamp();
            offset = StepAfterHole(new(offset, await holes.LengthAtAsync(offset)));
            BlockRange step = BlockRange.FromTo(offset, Math.Min(offset + StepBytes, LengthBytes));
            await ExposeMediumAsync(disk, offset);
            foreach (BlockRange block in await FindDifferencesAsync(step, isLocked: false) ?? BlocksOf(step))
            {
                if (!await Theirs.TryOpenAsync(withRepairs: true))
                {
                    return false;
                }

                await RepairIfDifferentAsync(block);
            }

            CheckedBytes = ((round * LengthBytes) + step.End) / peers.Length;
            awaited = null;

            // A restart forgets the blocks that were not saved. The note makes a verify find them again.
            await NoteRepairAsync(isPending: UnsavedBytes > 0);
            await throttle.PauseAsync(ours.BytesRead - throttled, time.GetElapsedTime(began), Stopped);
            throttled = ours.BytesRead;
            Stopped.ThrowIfCancellationRequested();
        }

        return true;
    }

    /// <summary>Handles only what exactly one disk can read. The comparison reports the rest when it gets there.</summary>
    private async Task RepairFirstAsync()
    {
        foreach (BlockRange grain in First.Where(range => range.End <= LengthBytes)
            .SelectMany(range => range.ExpandTo(GrainBytes, LengthBytes).Split(GrainBytes)).Take(MaxFirstGrains))
        {
            await Theirs.TryOpenAsync(withRepairs: true);
            using OwnDisk.Locked locked = await disk.LockAsync(grain);
            RequireReplicating();
            if (disk.OutOfSync.ToRepair?.IsAnySet(grain) != true)
            {
                (BlockStatus own, BlockStatus? remote) = await ReadBothAsync(grain, new byte[grain.Length], new byte[grain.Length]);
                await (own is BlockStatus.Ok ^ remote is BlockStatus.Ok ? RepairFromReadableAsync(grain, own) : Task.CompletedTask);
            }
        }

        await UntilPrimaryIsRepairedAsync();
    }

    private async Task UntilPrimaryIsRepairedAsync()
    {
        (long least, long since) = (long.MaxValue, time.GetTimestamp());
        while (hasReported && disk.OutOfSync.ToRepair is { CountSet: > 0, SetBytes: var left })
        {
            (least, since) = left < least ? (left, time.GetTimestamp()) : (least, since);
            if (time.GetElapsedTime(since) >= RepairTimeout)
            {
                throw new ReplicationException(
                    ReplicationFault.Failed, $"the primary's disk does not accept the repair of {left} bytes. Switch over, and replace it");
            }

            await Task.Delay(RepairPoll, time, Stopped);
        }

        // The primary forgets its repairs when it loses the secondary.
        RequireReplicating();
    }

    private void RequireReplicating()
    {
        if (Context.Serve.State != ServeState.Replicating || Stopped.IsCancellationRequested)
        {
            throw new OperationCanceledException();
        }
    }

    private async Task<SnapshotComparison?> CompareSnapshotsAsync()
    {
        if (Context.Options.Disk is not LayeredDisk layers)
        {
            return null;
        }

        await using BlockSaver saver = Theirs.Saver;
        SnapshotComparison comparison = new(layers, new(Secondary.Link, saver), new(() => disk.GuestRequests, Limit, time), time);
        await comparison.RunAsync(Stopped);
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
        return window >= hole.Offset ? window : end / StepBytes * StepBytes;
    }

    /// <summary>Reads the checksums of both disks at the same time.</summary>
    /// <returns>The blocks that differ. Null if a disk could not be read, or the secondary did not answer in time.</returns>
    private async Task<IReadOnlyList<BlockRange>?> FindDifferencesAsync(BlockRange range, bool isLocked)
    {
        // The caller may have been resumed on a thread that answers requests of the guest, which must not compute checksums.
        await Task.Yield();
        BlockRange[] blocks = BlocksOf(range);
        long offset = range.Offset / ChecksumDevice.BlockBytes * ChecksumDevice.ChecksumBytes;

        // Not pooled, because a read that timed out may still write to it.
        byte[] remote = new byte[blocks.Length * ChecksumDevice.ChecksumBytes];
        byte[] own = new byte[remote.Length];
        Task<BlockStatus> remoteRead = Theirs.Checksums!.ReadAsync(offset, remote).AsTask();
        ValueTask<BlockStatus> ownRead = ours.ReadAsync(offset, own);
        BlockStatus ownStatus = await (isLocked ? disk.Watched.WaitAsync(ownRead) : ownRead);
        if (!isLocked && ownStatus == BlockStatus.Ok)
        {
            awaited = new(range, time.GetTimestamp());
        }

        Theirs.LastRead = await AnswerInTimeAsync(remoteRead);
        if (ownStatus != BlockStatus.Ok || Theirs.LastRead != BlockStatus.Ok)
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
    private async Task<BlockStatus?> AnswerInTimeAsync(Task<BlockStatus> remoteRead)
    {
        try
        {
            return await remoteRead.WaitAsync(Context.Options.PeerTimeout, time, Stopped);
        }
        catch (TimeoutException)
        {
            return null;
        }
    }

    private static BlockRange[] BlocksOf(BlockRange range) => [.. range.Split(ChecksumDevice.BlockBytes)];

    /// <summary>Compares one block again while no write to it is under way, and copies it to the secondary if it differs.</summary>
    private async Task RepairIfDifferentAsync(BlockRange block)
    {
        using OwnDisk.Locked locked = await disk.LockAsync(block);
        IReadOnlyList<BlockRange>? different = await FindDifferencesAsync(block, isLocked: true);
        if (different is { Count: 0 })
        {
            return;
        }

        // When a forward fails, its range is unlocked before the secondary is detached. Such a difference is not damage.
        RequireReplicating();
        if (disk.OutOfSync.LocalFailed?.IsAnySet(block) == true)
        {
            // Only the secondary has it, and ReadRepair copies it back.
            return;
        }

        if (different is null)
        {
            await RepairUnreadableAsync(block);
            return;
        }

        AddDifference(block);
        if (Theirs.Saver.SkipsAtLimit(block.Length))
        {
            return;
        }

        await NoteRepairAsync(isPending: true);
        (byte[] own, byte[] remote) = (new byte[block.Length], new byte[block.Length]);
        (await disk.Watched.WaitAsync(disk.Device.ReadAsync(block.Offset, own))).Require($"a read of {block} of the primary disk");
        (await AnswerInTimeAsync(Theirs.Repairs.ReadAsync(block.Offset, remote).AsTask()) ?? BlockStatus.IoError)
            .Require($"a read of {block} of the secondary disk");
        await SaveAndRepairAsync(block, own, remote);
    }

    /// <summary>Nothing proves which content is right. So the version that loses is overwritten only after it was saved.</summary>
    private async Task SaveAndRepairAsync(BlockRange range, byte[] own, byte[] remote)
    {
        Context.Tasks.Assert(disk.IsLocked(range), "a difference counts as damage only while no write to it is in flight");

        // Linux returns older content after a failed writeback, and reports that only to a flush.
        (await disk.Watched.WaitAsync(disk.Device.FlushAsync())).Require("a flush of the primary disk");
        List<int> outvoted = await vote.DecideAsync(Secondary, range, own, remote, Stopped);
        if (!await Theirs.Saver.TrySaveAsync(disk.DifferencesAt(range.Offset, own, remote)))
        {
            return;
        }

        foreach (int at in outvoted)
        {
            if (!await repair.WriteBackAsync(Secondary, range.Offset + at, own.AsMemory(at, GrainBytes)))
            {
                throw new ReplicationException(ReplicationFault.Failed, $"copying {range} from {Secondary.Link.PeerNode} failed");
            }
        }

        await NoteAndRepairAsync(range);
    }

    /// <summary>Compares a block without checksums, grain by grain.</summary>
    private async Task RepairUnreadableAsync(BlockRange block)
    {
        bool isReadable = true;
        bool differs = false;
        foreach (BlockRange grain in block.Split(GrainBytes))
        {
            // Not pooled, because a read that timed out may still write to it.
            byte[] remoteContent = new byte[grain.Length];
            byte[] ownContent = new byte[grain.Length];
            (BlockStatus own, BlockStatus? remote) = await ReadBothAsync(grain, ownContent, remoteContent);
            isReadable &= own == BlockStatus.Ok && remote == BlockStatus.Ok;
            switch (own, remote)
            {
                case (BlockStatus.Ok, BlockStatus.Ok) when ownContent.AsSpan().SequenceEqual(remoteContent):
                    break;
                case (BlockStatus.Ok, BlockStatus.Ok):
                    if (!differs)
                    {
                        differs = true;
                        AddDifference(block);
                    }

                    await SaveAndRepairAsync(grain, ownContent, remoteContent);
                    break;
                case (BlockStatus.Ok, _) or (_, BlockStatus.Ok):
                    await RepairFromReadableAsync(grain, own);
                    break;
                case var _ when await vote.TryRestoreAsync(Secondary, grain, Stopped):
                    await RepairFromReadableAsync(grain, BlockStatus.Ok);
                    break;
                default:
                    lost.Add(grain);
                    break;
            }
        }

        if (isReadable && Theirs.LastRead is not (null or BlockStatus.Ok))
        {
            // The next blocks would fail in the same way, and the whole disk would be read over the network.
            throw new ReplicationException(
                ReplicationFault.Failed, $"the checksums of {block} could not be read, but both disks can read it");
        }
    }

    private async Task<(BlockStatus Own, BlockStatus? Remote)> ReadBothAsync(BlockRange grain, byte[] own, byte[] remote)
    {
        Task<BlockStatus> remoteRead = Secondary.Link.ReadAsync(grain.Offset, remote).AsTask();
        return (await disk.Watched.WaitAsync(disk.Device.ReadAsync(grain.Offset, own)), await AnswerInTimeAsync(remoteRead));
    }

    private async Task RepairFromReadableAsync(BlockRange grain, BlockStatus own)
    {
        if (own == BlockStatus.Ok)
        {
            await NoteAndRepairAsync(grain);
        }
        else
        {
            ReportOnce(grain, own);
            repair.RepairFailedRead(grain);
        }

        RepairedBytes += grain.Length;
    }

    private void AddDifference(BlockRange block)
    {
        FirstDifference ??= block.Offset;
        DifferentBytes += block.Length;
    }

    private async Task NoteAndRepairAsync(BlockRange block)
    {
        await NoteRepairAsync(isPending: true);
        await repair.RepairSecondaryAsync(Secondary, Theirs.Repairs, block);
    }

    /// <summary>No map names a block that differs. If the process ends before its repair does, only another verify finds it.</summary>
    private async ValueTask NoteRepairAsync(bool isPending)
    {
        if (hasNotedRepair == isPending)
        {
            return;
        }

        try
        {
            await disk.Lineage.NoteRepairAsync(isPending);
            hasNotedRepair = isPending;
        }
        catch (IOException)
        {
            // The repair does not depend on the note.
        }
    }

    /// <summary>A disk that fails everywhere would fill the log.</summary>
    private void ReportOnce(BlockRange grain, BlockStatus status)
    {
        if (!hasReported)
        {
            hasReported = true;
            disk.ReportError(status, $"verify: {grain} of the primary disk cannot be read, and is copied from the secondary: {status}");
        }
    }

    /// <summary>The connections that a verify uses beside the link.</summary>
    private sealed class Connections(PeerReplica secondary, BlockSaver saver) : IAsyncDisposable
    {
        private IBlockDevice? repairs;

        public IBlockDevice? Checksums { get; private set; }

        /// <summary>The result of the last read of checksums. Null if it timed out.</summary>
        public BlockStatus? LastRead { get; set; }

        public BlockSaver Saver => saver;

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
            await (withRepairs ? saver.OpenAsync() : saver.DisposeAsync().AsTask());
            return Checksums is not null;
        }

        public async ValueTask DisposeAsync()
        {
            await saver.DisposeAsync();
            await (repairs?.DisposeAsync() ?? ValueTask.CompletedTask);
            await (Checksums?.DisposeAsync() ?? ValueTask.CompletedTask);
        }
    }
}
