using Colo.Blocks;
using static Colo.Replication.ChecksumFormat;

namespace Colo.Replication;

// The life of the file. Outside the extents that its header names, each durable entry describes the durable content of its block.
public sealed partial class CheckedDisk
{
    /// <summary>An extent leaves the log after one to two intervals without a write.</summary>
    internal static readonly TimeSpan UpkeepInterval = TimeSpan.FromSeconds(10);

    private readonly CancellationTokenSource closing = new();
    private Task upkeep = Task.CompletedTask;

    /// <summary>Stores the checksums, so that the next open finds no extent uncovered. That flushes the disk if it was written.</summary>
    public async ValueTask DisposeAsync()
    {
        await closing.CancelAsync();
        await upkeep;
        await covering;
        if (!Capabilities.IsReadOnly && !Bugs.IsSet)
        {
            // The first pass only marks the extents as idle.
            await CoolAsync();
            await CoolAsync();
        }

        await disk.DisposeAsync();
        journal.StoreFor(null);
        table?.Close();
        await (file?.DisposeAsync() ?? ValueTask.CompletedTask);
    }

    ValueTask<IReadOnlyList<int>> IActivityStore.ReadActivityAsync() => new([]);

    async ValueTask IActivityStore.WriteActivityAsync(IReadOnlyList<int> extents)
    {
        isHeaderOutdated = false;
        ChecksumHeader header =
            new(LengthBytes, Interlocked.Read(ref repairedBlocks), extents.Concat(IncompleteExtents()), table?.DamagedPages ?? [])
            {
                Stamp = Volatile.Read(ref stamp),
                HasGaps = hasGaps,
            };
        if (await file!.WriteAsync(0, header.ToPage(), RequestFlags.ForceUnitAccess) is not BlockStatus.Ok and var failure)
        {
            isHeaderOutdated = true;
            throw new BlockIoException(failure, "a write of the checksums' header", new(0, PageBytes));
        }
    }

    async ValueTask<IReadOnlyCollection<int>> IActivityOwner.SettleAsync(IReadOnlyCollection<int> extents)
    {
        List<BlockRange> held = [];
        locks.CopyTo(held);
        HashSet<int> idle = [.. extents.Except(held.SelectMany(ExtentsOf))];
        return idle.Count > 0 && table is { } sums && await disk.FlushAsync() == BlockStatus.Ok
            && await sums.FlushAsync(page => ExtentsOf(page).Any(idle.Contains)) == BlockStatus.Ok
                ? idle
                : [];
    }

    private async Task BeginAsync()
    {
        try
        {
            file = options.State.HasChecksums ? await options.File.OpenAsync(FileBytes(LengthBytes), Capabilities.IsReadOnly) : null;
            await (file is not null ? LoadAsync(file) : Capabilities.IsReadOnly ? Task.CompletedTask : CreateAsync());
        }
        catch (IOException e)
        {
            table = null;
            options.Log.ChecksumsOff(options.Uid, e.Message);
        }

        await (Capabilities.IsReadOnly ? Task.CompletedTask : options.State.StoreAsync(table is not null));
        journal.StoreFor(table is null ? null : ChecksumHeader.OwnerOf(stamp == 0 ? NextStamp() : stamp));
        upkeep = table is null ? upkeep : KeepUpAsync(closing.Token);
    }

    private async Task LoadAsync(ILocalDisk opened)
    {
        // A page whose writeback has failed looks clean. It would not be written again, and a reboot would bring back older checksums.
        await opened.DropCacheAsync(new(0, opened.LengthBytes));
        byte[] page = new byte[PageBytes];
        ChecksumHeader? header = await opened.ReadAsync(0, page) == BlockStatus.Ok ? ChecksumHeader.Parse(page) : null;
        header = header?.DiskBytes <= LengthBytes ? header : null;
        List<BlockRange> logged = [.. header?.UncoveredRanges ?? [new(0, LengthBytes)]];
        IReadOnlyList<BlockRange>? written = header is null ? null : options.File.Journal?.Read(ChecksumHeader.OwnerOf(header.Stamp));
        foreach (BlockRange range in written is null ? logged : WriteJournal.Intersect(logged, BlockRange.Join(written)))
        {
            Uncover(range);
        }

        logged.ForEach(NoteMissingEntries);
        (repairedBlocks, isHeaderOutdated, hasGaps) = (header?.RepairedBlocks ?? 0, header is null, header?.HasGaps ?? true);
        stamp = written is null ? 0 : header!.Stamp;
        ChecksumTable sums = new(opened, LengthBytes, options.File.Budget, NoteGap);
        await sums.OpenAsync(header?.DamagedPages ?? []);
        table = sums;
    }

    private async Task CreateAsync()
    {
        List<BlockExtent> first = [];
        if (await disk.GetExtentsAsync(new(0, LengthBytes), first, maxExtents: 1) != BlockStatus.Ok
            || (first[0].Kind & ExtentKind.Zero) == 0 || first[0].Range.Length < LengthBytes)
        {
            Uncover(new(0, LengthBytes));
            NoteGap(new(0, LengthBytes));
        }

        file = await options.File.CreateAsync(FileBytes(LengthBytes));
        await activity.RewriteAsync();
        table = new(file, LengthBytes, options.File.Budget, NoteGap);
    }

    private async ValueTask<BlockStatus> ActivateAsync(BlockRange blocks)
    {
        try
        {
            await activity.ActivateAsync(blocks);
            return BlockStatus.Ok;
        }
        catch (BlockIoException e)
        {
            return await TurnOffAsync(e.Status);
        }
        catch (InvariantException bug)
        {
            Bugs.Set(bug);
            return BlockStatus.Shutdown;
        }
    }

    /// <summary>A file that fails must not fail the disk. Returns Ok once the next open is sure to discard the file.</summary>
    private async Task<BlockStatus> TurnOffAsync(BlockStatus cause)
    {
        if (cause == BlockStatus.Shutdown || closing.IsCancellationRequested)
        {
            return BlockStatus.Shutdown;
        }

        try
        {
            await options.State.StoreAsync(hasChecksums: false);
        }
        catch (IOException)
        {
            return cause;
        }

        if (!Interlocked.Exchange(ref isOff, true))
        {
            options.Log.ChecksumsOff(options.Uid, $"their file cannot be written: {cause}");
        }

        return BlockStatus.Ok;
    }

    private async Task KeepUpAsync(CancellationToken token)
    {
        using PeriodicTimer timer = new(UpkeepInterval, options.Time);
        try
        {
            while (await timer.WaitForNextTickAsync(token) && !Bugs.IsSet && table is { } sums)
            {
                await sums.TrimAsync();
                if (!Capabilities.IsReadOnly && !isOff)
                {
                    await (journal.UnmarkedBytes > 0 ? ShortenJournalAsync(sums) : Task.CompletedTask);
                    await CoolAsync();
                    covering = covering.IsCompletedSuccessfully && incomplete.CountSet > 0 ? CoverAsync(sums, token) : covering;
                }
            }
        }
        catch (OperationCanceledException)
        {
            // Disposed.
        }
        catch (InvariantException bug)
        {
            Bugs.Set(bug);
        }
    }

    /// <summary>A block leaves the journal when it is covered, and its content and its entry are durable.</summary>
    private async Task ShortenJournalAsync(ChecksumTable sums)
    {
        long mark = journal.Mark();
        List<BlockRange> open = [];
        locks.CopyTo(open);
        BlockRange.Join(open.Concat(uncovered.SetRanges())).ForEach(journal.Add);
        if (await disk.FlushAsync() == BlockStatus.Ok && await sums.FlushAsync(static _ => true) == BlockStatus.Ok)
        {
            journal.StoreFor(ChecksumHeader.OwnerOf(NextStamp()));
            journal.DropBefore(mark);
            isHeaderOutdated = true;
        }
    }

    /// <summary>From the clock, so that no stamp repeats after the file was replaced or restored.</summary>
    private long NextStamp()
    {
        Volatile.Write(ref stamp, Math.Max(stamp + 1, options.Time.GetUtcNow().UtcTicks));
        return stamp;
    }

    private async Task CoolAsync()
    {
        try
        {
            await (table is null ? ValueTask.CompletedTask : activity.CoolAsync(this));
            await (table is not null && isHeaderOutdated ? activity.RewriteAsync() : ValueTask.CompletedTask);
        }
        catch (IOException)
        {
            // The former header stays, which names more extents than necessary.
        }
        catch (InvariantException bug)
        {
            Bugs.Set(bug);
        }
    }

    private void Uncover(BlockRange range)
    {
        uncovered.Set(range);
        journal.Add(range.ExpandTo(BlockBytes, LengthBytes));
    }

    private void NoteGap(BlockRange range)
    {
        NoteMissingEntries(range);
        hasGaps = true;
    }

    private void NoteMissingEntries(BlockRange range)
    {
        incomplete.Set(NumbersOf(range));
        isHeaderOutdated = true;
    }

    private BlockRange NumbersOf(BlockRange range) => BlockRange.FromTo(range.Offset / extentBytes, ((range.End - 1) / extentBytes) + 1);

    private IEnumerable<int> ExtentsOf(BlockRange range) => Enumerable.Range((int)NumbersOf(range).Offset, (int)NumbersOf(range).Length);

    private IEnumerable<int> IncompleteExtents() =>
        incomplete.SetRanges().SelectMany(run => Enumerable.Range((int)run.Offset, (int)run.Length));
}
