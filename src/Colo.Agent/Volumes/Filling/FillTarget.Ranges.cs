using System.Buffers;
using System.Runtime.CompilerServices;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Agent.Volumes;

// The rounds after the first. They copy some ranges over the present content. Ranges past the end of the source become zeroes.
internal sealed partial class FillTarget
{
    /// <summary>Scattered ranges are small, and each costs a round trip to the source and one to the secondary.</summary>
    private const int RangesInFlight = 16;

    /// <summary>Continues after a damaged chunk. So one attempt finds all damage, and the next one follows its repair.</summary>
    public async Task OverwriteAsync(IBlockDevice snapshot, DirtyBitmap ranges, CancellationToken token)
    {
        await SaveAsync(saved with { Version = request.RevertTo, Bytes = 0 }, token);
        BlockRange? damaged = null;
        await foreach ((BlockRange range, bool isRead) in CopyRangesAsync(snapshot, ranges, fromBytes: 0, token))
        {
            damaged ??= isRead ? null : range;
        }

        await (damaged is not { } first ? EraseFromAsync(snapshot.LengthBytes, token) : throw new FillException(
            $"The snapshot is damaged within {SnapshotFills.Name([first])}. Unless another copy repairs it, revert to another snapshot."));
    }

    /// <summary>Resumes an interrupted attempt, because a backup may come over a slow link.</summary>
    public async Task ApplyAsync(IBlockDevice backup, DirtyBitmap ranges, string version, CancellationToken token)
    {
        long fromBytes = ResumeOffset(version);
        await SaveAsync(saved with { Version = version, Bytes = fromBytes }, token);
        savedAt = time.GetTimestamp();
        await foreach ((BlockRange range, bool isRead) in CopyRangesAsync(backup, ranges, fromBytes, token))
        {
            if (!isRead || time.GetElapsedTime(savedAt.Value) >= SaveInterval)
            {
                await SaveProgressAsync(range.Offset, token);
            }

            if (!isRead)
            {
                throw new FillException($"The backup cannot be read at offset {range.Offset}, which is retried.");
            }
        }

        await EraseFromAsync(backup.LengthBytes, token);
    }

    /// <summary>Yields the ranges in their order, when they are done. No request outlives the enumeration.</summary>
    private async IAsyncEnumerable<(BlockRange Range, bool IsRead)> CopyRangesAsync(
        IBlockDevice source, DirtyBitmap ranges, long fromBytes, [EnumeratorCancellation] CancellationToken token)
    {
        Queue<(BlockRange Range, Task<bool> Copied)> running = [];
        long doneBytes = ranges.SetRanges().TakeWhile(done => done.Offset < fromBytes)
            .Sum(done => Math.Min(done.End, fromBytes) - done.Offset);
        try
        {
            for (long at = fromBytes; ;)
            {
                token.ThrowIfCancellationRequested();
                if (running.Count < RangesInFlight && at < source.LengthBytes
                    && ranges.TryFindSet(at, out BlockRange run, ChunkBytes) && run.Offset < source.LengthBytes)
                {
                    run = BlockRange.FromTo(run.Offset, at = Math.Min(run.End, source.LengthBytes));
                    running.Enqueue((run, CopyRangeAsync(source, run)));
                }
                else if (running.TryDequeue(out (BlockRange Range, Task<bool> Copied) oldest))
                {
                    yield return (oldest.Range, await oldest.Copied);
                    Show(FillStep.Copying, doneBytes += oldest.Range.Length, ranges.SetBytes);
                }
                else
                {
                    yield break;
                }
            }
        }
        finally
        {
            await Task.WhenAll(running.Select(Task (each) => each.Copied)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <returns>False if the source cannot read the range.</returns>
    private async Task<bool> CopyRangeAsync(IBlockDevice source, BlockRange range)
    {
        using IMemoryOwner<byte> buffer = MemoryPool<byte>.Shared.Rent((int)range.Length);
        Memory<byte> chunk = buffer.Memory[..(int)range.Length];
        if (await source.ReadAsync(range.Offset, chunk) is not BlockStatus.Ok and var failure)
        {
            Require(failure == BlockStatus.IoError || Access?.Snapshot is not null ? BlockStatus.Ok : failure);
            return false;
        }

        Require(await (chunk.Span.IsAllZero()
            ? disk.WriteZeroesAsync(range, RequestFlags.MayUnmap)
            : disk.WriteAsync(range.Offset, chunk)));
        return true;
    }
}
