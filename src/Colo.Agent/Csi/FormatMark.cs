using System.Text;
using Colo.Blocks;

namespace Colo.Agent.Csi;

/// <summary>
/// Decides whether a disk may be formatted. It may if every byte is zero, or if it has the mark of an unfinished mkfs. The mark is on the
/// disk, so that another node can finish the work. It lies behind the end of the new filesystem, and is cleared before the first mount.
/// </summary>
/// <remarks>Reads the disk directly, because blkid can report a read error as "nothing found".</remarks>
/// <param name="uid">The volume's UID. It keeps data that merely resembles a mark from counting as one.</param>
internal sealed class FormatMark(IBlockDevice disk, string uid)
{
    private const int BlockBytes = 4096;

    /// <summary>mkfs.xfs erases the last 128 KiB of a device, even for a smaller filesystem.</summary>
    private const int ReservedBytes = 256 << 10;

    private const int ReadBytes = 1 << 20;

    /// <summary>Limits of one query for extents. NBD has 32 bits for the length.</summary>
    private const int QueryBytes = 1 << 30;
    private const int QueryExtents = 1024;

    /// <summary>The size of the filesystem, and the offset of the mark.</summary>
    public long FilesystemBytes { get; } = Math.Max(0, disk.LengthBytes - ReservedBytes) / BlockBytes * BlockBytes;

    /// <exception cref="BlockIoException">The disk cannot be read.</exception>
    public async Task<bool> MayFormatAsync()
    {
        byte[] found = new byte[BlockBytes];
        await ReadAsync(FilesystemBytes, found);
        return found.AsSpan().SequenceEqual(Mark()) || await IsBlankAsync();
    }

    public Task SetAsync() => WriteAsync(Mark());

    public async Task ClearAsync()
    {
        Require(await disk.FlushAsync(), "flush", new(0, disk.LengthBytes));
        await WriteAsync(new byte[BlockBytes]);
    }

    private byte[] Mark()
    {
        byte[] mark = new byte[BlockBytes];
        Encoding.UTF8.GetBytes($"colo.dev: volume {uid} is being formatted\n", mark);
        return mark;
    }

    private async Task<bool> IsBlankAsync()
    {
        byte[] buffer = new byte[ReadBytes];
        for (long offset = 0; offset < disk.LengthBytes;)
        {
            foreach ((BlockRange range, ExtentKind kind) in await ExtentsAsync(offset))
            {
                for (; offset < range.End && !kind.HasFlag(ExtentKind.Zero); offset += ReadBytes)
                {
                    Memory<byte> part = buffer.AsMemory(0, (int)Math.Min(ReadBytes, range.End - offset));
                    await ReadAsync(offset, part);
                    if (!part.Span.IsAllZero())
                    {
                        return false;
                    }
                }

                offset = range.End;
            }
        }

        return true;
    }

    /// <summary>If the disk cannot list its extents, everything counts as data and is read.</summary>
    private async Task<List<BlockExtent>> ExtentsAsync(long offsetBytes)
    {
        BlockRange range = new(offsetBytes, Math.Min(QueryBytes, disk.LengthBytes - offsetBytes));
        List<BlockExtent> extents = [];
        return await disk.GetExtentsAsync(range, extents, QueryExtents) == BlockStatus.Ok && extents.Count > 0
            ? extents
            : [new(range, ExtentKind.Data)];
    }

    private async Task ReadAsync(long offsetBytes, Memory<byte> buffer) =>
        Require(await disk.ReadAsync(offsetBytes, buffer), "read", new(offsetBytes, buffer.Length));

    private async Task WriteAsync(byte[] block)
    {
        BlockRange range = new(FilesystemBytes, BlockBytes);
        Require(await disk.WriteAsync(range.Offset, block), "write", range);
        Require(await disk.FlushAsync(), "flush", range);
    }

    private static void Require(BlockStatus status, string request, BlockRange range)
    {
        if (status != BlockStatus.Ok)
        {
            throw new BlockIoException(status, request, range);
        }
    }
}
