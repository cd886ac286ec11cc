using Colo.Blocks;

namespace Colo.Replication;

// A crash leaves whole extents in doubt, in which few grains differ. So a resync compares long ranges first. See README.md, "Comparing".
public sealed partial class PrimaryReplica
{
    /// <summary>
    /// Ranges whose comparison has failed since the last complete resync. A bad sector can block the secondary's disk until it is detached.
    /// The next resync must overwrite that sector without reading it, or every resync would end there.
    /// </summary>
    private DirtyBitmap? notComparable;

    internal sealed partial class ResyncCopy
    {
        private const int ChunksPerComparison = DigestDevice.MaxRangeBytes / PrimaryReplicaOptions.DefaultResyncChunkBytes;

        /// <summary>Equal bytes fill a batch so much more slowly. A flush of both disks takes longer than comparing them again.</summary>
        private const int EqualBytesPerCopiedByte = 32;

        /// <summary>A rotating disk reads this much for every worker in time, even with a seek for each grain.</summary>
        private const int SmallestComparisonBytes = 256 << 10;

        /// <summary>Sizes the comparisons by their duration, because a read of digests has a timeout.</summary>
        private readonly FlushWindow comparisonWindow;
        private long comparedUpTo = -1;

        /// <summary>Null for a full copy. Its secondary is empty, or the user wants every block to be written again.</summary>
        private DiskComparison? NewComparison() => attachment.Mode switch
        {
            AttachMode.Bitmap => new(local, attachment, primary.tasks, localCalls: null),
            AttachMode.Recopy => new(local, attachment, primary.tasks, primary.quorum.LocalCalls),
            _ => null,
        };

        private FlushWindow NewComparisonWindow() => new(
            Math.Min(options.ResyncChunkBytes, SmallestComparisonBytes),
            Math.Min((long)ChunksPerComparison * options.ResyncChunkBytes, DigestDevice.MaxRangeBytes),
            DiskTimeout / 4);

        /// <summary>Rounds up, because only a comparison that fills the window lets it grow.</summary>
        private long NextComparisonBytes()
        {
            lock (counting)
            {
                return (comparisonWindow.Bytes + toCopy.GrainBytes - 1) / toCopy.GrainBytes * toCopy.GrainBytes;
            }
        }

        /// <summary>The range to compare from the start of this chunk, if any. A short run of dirty grains is known to differ.</summary>
        private BlockRange? TakeComparison(BlockRange chunk)
        {
            bool isInDoubt =
                attachment.Mode == AttachMode.Recopy || chunk.Length >= options.ResyncChunkBytes || chunk.Offset == comparedUpTo;
            long maxBytes = NextComparisonBytes();
            if (!isInDoubt || comparison is not { IsAvailable: true } || !toCopy.TryFindSet(chunk.Offset, out BlockRange run, maxBytes)
                || primary.notComparable?.IsAnySet(run) == true || Volatile.Read(ref primary.verify)?.LateRange?.Overlaps(run) == true)
            {
                return null;
            }

            comparedUpTo = run.End;
            return run;
        }

        private async ValueTask<bool> CopyDifferencesAsync(BlockRange range)
        {
            long began = time.GetTimestamp();
            List<ComparedRange>? parts = await comparison!.CompareAsync(range);
            lock (counting)
            {
                comparisonWindow.Flushed(new(parts is null ? 0 : range.Length, Writes: 0), time.GetElapsedTime(began));
            }

            if (parts is not null)
            {
                Interlocked.Add(ref unthrottledBytes, GrainDigests.BytesFor(range.Length));
                SkipEqual([.. parts.Where(part => part.IsEqual).Select(part => part.Range)]);
                await SettleAsync(chunk: null);
                await PauseAsync(began);
            }
            else if (comparison.IsAvailable)
            {
                LazyInitializer.EnsureInitialized(ref primary.notComparable, () => new(local.LengthBytes, SmallBytes)).Set(range);
            }

            IEnumerable<BlockRange> different = parts?.Where(part => !part.IsEqual).Select(part => part.Range) ?? [range];
            foreach (BlockRange chunk in different.SelectMany(part => Split(part, options.ResyncChunkBytes)))
            {
                if (!await CopyAndSettleAsync(chunk))
                {
                    return false;
                }
            }

            // A grain of this bitmap can span several parts.
            attachment.InDoubt?.Clear(range);
            return true;
        }

        /// <summary>The ranges may be equal only in a page cache. So they keep their marks until the flushes of the next batch.</summary>
        private void SkipEqual(List<BlockRange> equal)
        {
            long bytes = equal.Sum(range => range.Length);
            lock (counting)
            {
                doneBytes += bytes;
                if (lineage is not null)
                {
                    copied.AddRange(equal);
                    copiedBytes += bytes / EqualBytesPerCopiedByte;
                }
            }

            Publish(ResyncState.Copying);
        }
    }
}
