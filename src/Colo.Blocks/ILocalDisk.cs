namespace Colo.Blocks;

public interface ILocalDisk : IBlockDevice
{
    /// <summary>
    /// The first flush that failed, or Ok if none did. Linux reports a lost page only once, so later flushes fail as well until the disk is
    /// opened again.
    /// </summary>
    BlockStatus FlushFailure { get; }
}
