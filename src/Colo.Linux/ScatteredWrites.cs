using Colo.Blocks;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>
/// Allocates the blocks of small writes to a sparse file that is too large for its ext4. Writeback would reserve 8 MiB around each of them.
/// Without room for that, the allocator searches the whole file system for every block. fallocate(2) reserves nothing.
/// </summary>
/// <remarks>Other files keep the reservation, because it stores neighbouring blocks together.</remarks>
internal sealed class ScatteredWrites(FileDescriptor descriptor)
{
    private long lastEnd = -1;

    /// <returns>Null if the file does not need this.</returns>
    public static ScatteredWrites? For(FileDescriptor descriptor, FileFacts facts)
    {
        try
        {
            return facts is { IsReadOnly: false, IsBlockDevice: false } && descriptor.FileSystemMagic() == Constants.EXT4_SUPER_MAGIC
                && facts.LengthBytes - Paths.AllocatedBytes(facts.Path) > new DriveInfo(facts.Path).AvailableFreeSpace
                    ? new(descriptor)
                    : null;
        }
        catch (IOException)
        {
            // The file's requests will report a failing pool.
            return null;
        }
    }

    /// <summary>Call this before a buffered write. It ignores a failure, which that write reports.</summary>
    public void Allocate(BlockRange range)
    {
        bool isSequential = Interlocked.Exchange(ref lastEnd, range.End) == range.Offset;

        // Allocating a block again would make the next flush commit the file system's journal.
        if (!isSequential && descriptor.Seek(range.Offset, Constants.SEEK_DATA) != range.Offset)
        {
            _ = descriptor.Allocate(Constants.FALLOC_FL_KEEP_SIZE, range);
        }
    }
}
