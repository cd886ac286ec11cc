using System.Text;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using static Colo.Replication.SavedBlock;

namespace Colo.Replication;

/// <summary>
/// The blocks that differed between the copies, and for which no user has chosen a version yet. Each copy keeps all of them, so that they
/// survive the loss or the move of either. Only their places are kept in memory. Thread-safe.
/// </summary>
/// <param name="file">Without one, nothing can be saved.</param>
public sealed class SavedBlocks(ISavedBlockFile? file)
{
    /// <summary>Limits the file to 33 MiB, for which no space is reserved. More differences mean that a whole copy is wrong.</summary>
    internal const int MaxBlocks = 4096;

    private readonly SemaphoreSlim turn = new(1);
    private readonly Dictionary<string, (BlockRange Range, string? SnapshotId)> places = new(StringComparer.Ordinal);
    private long endBytes;
    private volatile SavedBlockReport? report;

    /// <summary>Null until the file has been read.</summary>
    public SavedBlockReport? Report => report?.Clone();

    internal bool IsEmpty => file is null || report is { Blocks: 0 };

    internal bool IsFull => report is { Blocks: >= MaxBlocks };

    /// <summary>A failure must not keep the volume from serving. Each later call tries again.</summary>
    internal async Task<bool> TryLoadAsync() => await InTurnAsync(() => Task.FromResult(BlockStatus.Ok)) == BlockStatus.Ok;

    /// <summary>Durably adds the blocks that are new. Returns NoSpace, and adds none, if they exceed the limit.</summary>
    internal ValueTask<BlockStatus> AddAsync(IReadOnlyList<SavedBlock> blocks) => InTurnAsync(async () =>
    {
        SavedBlock[] added = [.. blocks.ExceptBy(places.Keys, block => block.Key, StringComparer.Ordinal)];
        if (file is null || places.Count + added.Length > MaxBlocks)
        {
            return BlockStatus.NoSpace;
        }

        if (added.Length > 0)
        {
            await file.WriteAsync(endBytes, Join(added));
            endBytes += (long)added.Length * RecordBytes;
            Array.ForEach(added, Note);
            Publish();
        }

        return BlockStatus.Ok;
    });

    /// <summary>Oldest first.</summary>
    /// <exception cref="IOException">The file cannot be read.</exception>
    internal async Task<List<SavedBlock>> ReadAllAsync()
    {
        List<SavedBlock> all = [];
        BlockStatus status = await InTurnAsync(async () =>
        {
            await ScanAsync(all.Add);
            return BlockStatus.Ok;
        });
        status.Require("a read of the saved blocks");
        return all;
    }

    internal ValueTask<BlockStatus> ClearAsync() => InTurnAsync(async () =>
    {
        await (file?.DeleteAsync() ?? Task.CompletedTask);
        places.Clear();
        endBytes = 0;
        Publish();
        return BlockStatus.Ok;
    });

    internal static byte[] Join(IReadOnlyList<SavedBlock> blocks)
    {
        byte[] records = new byte[blocks.Count * RecordBytes];
        for (int i = 0; i < blocks.Count; i++)
        {
            blocks[i].Record.CopyTo(records.AsMemory(i * RecordBytes));
        }

        return records;
    }

    private async ValueTask<BlockStatus> InTurnAsync(Func<Task<BlockStatus>> call)
    {
        await turn.WaitAsync(CancellationToken.None);
        try
        {
            if (report is null)
            {
                endBytes = await ScanAsync(Note);
                Publish();
            }

            return await call();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return BlockStatus.IoError;
        }
        finally
        {
            turn.Release();
        }
    }

    /// <summary>Skips damaged records. Returns the end of the last intact one, because a crash may have left a part of the next.</summary>
    private async Task<long> ScanAsync(Action<SavedBlock> found)
    {
        byte[] record = new byte[RecordBytes];
        long end = 0;
        for (long at = 0; file is not null && await file.ReadAsync(at, record) == RecordBytes; at += RecordBytes)
        {
            if (Parse(record) is { } block)
            {
                found(block);
                end = at + RecordBytes;
            }
        }

        return end;
    }

    private void Note(SavedBlock block) => places[block.Key] = (block.Range, block.SnapshotId);

    /// <summary>The report leaves the node, so nothing in it depends on the content of a block.</summary>
    private void Publish()
    {
        List<BlockRange> ranges = BlockRange.Join(places.Values.Select(place => place.Range));
        long sum = places.Values.Sum(place => (long)Crc32C.Of(Encoding.ASCII.GetBytes($"{place.SnapshotId} {place.Range}")));
        report = new()
        {
            Blocks = places.Count,
            SnapshotBlocks = places.Values.Count(place => place.SnapshotId is not null),
            Ranges =
            {
                ranges.Take(RangeList.MaxNamed).Select(range => new DiskRange { OffsetBytes = range.Offset, LengthBytes = range.Length }),
            },
            MoreRanges = Math.Max(0, ranges.Count - RangeList.MaxNamed),
            Version = places.Count == 0 ? "" : FormattableString.Invariant($"{places.Count}-{sum:x}"),
        };
    }
}
