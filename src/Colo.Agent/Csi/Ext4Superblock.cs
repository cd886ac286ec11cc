using System.Buffers.Binary;
using Colo.Blocks;

namespace Colo.Agent.Csi;

/// <summary>Reads fields of the superblock of ext4. The offsets are those of Linux's Documentation/filesystems/ext4/super.rst.</summary>
internal static class Ext4Superblock
{
    private const int Start = 1024;
    private const int IncompatibleFeatures = 0x60;
    private const int ReadOnlyFeatures = 0x64;
    private const int LastOrphan = 0xE8;
    private const uint NeedsRecovery = 0x4;
    private const uint OrphanPresent = 0x10000;

    /// <summary>
    /// e2fsck first replays the journal. It then frees the orphans, which are deleted files that were still open, without the journal. It
    /// writes the superblock after each step. So orphans without a journal to replay mean that the second step may be half done.
    /// </summary>
    /// <exception cref="BlockIoException">The disk cannot be read.</exception>
    public static async Task<bool> ShowsInterruptedRepairAsync(IBlockDevice disk)
    {
        byte[] block = new byte[4096];
        if (await disk.ReadAsync(0, block) is not BlockStatus.Ok and var status)
        {
            throw new BlockIoException(status, "read", new(0, block.Length));
        }

        bool hasOrphans = Field(LastOrphan) != 0 || (Field(ReadOnlyFeatures) & OrphanPresent) != 0;
        return hasOrphans && (Field(IncompatibleFeatures) & NeedsRecovery) == 0;

        uint Field(int offset) => BinaryPrimitives.ReadUInt32LittleEndian(block.AsSpan(Start + offset));
    }
}
