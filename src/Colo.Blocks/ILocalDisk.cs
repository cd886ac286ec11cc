namespace Colo.Blocks;

public interface ILocalDisk : IBlockDevice
{
    /// <summary>
    /// The first flush that failed, or Ok if none did. Linux reports a lost page only once, so later flushes fail as well until the disk is
    /// opened again.
    /// </summary>
    BlockStatus FlushFailure { get; }

    /// <summary>Makes the next read of the range reach the medium, except for data that is not written there yet.</summary>
    ValueTask<BlockStatus> DropCacheAsync(BlockRange range);
}
