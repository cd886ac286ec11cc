using System.Security.Cryptography;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// A read-only device that holds the checksums of another disk: the SHA-256 of its block n is at offset n * 32. A primary reads it over NBD
/// to compare its own disk with the secondary's.
/// </summary>
/// <remarks>Agents of two versions may use it together. Another block size or another checksum needs an export with another name.</remarks>
/// <param name="disk">Not owned.</param>
/// <param name="file">The file under the disk. Its cache is dropped, because it would hide damage on the medium.</param>
public sealed class ChecksumDevice(IBlockDevice disk, ILocalDisk? file = null) : ComputedDevice
{
    public const int BlockBytes = 64 << 10;

    public const int ChecksumBytes = SHA256.HashSizeInBytes;

    /// <summary>One request reads at most 1 MiB of the disk, even if the peer requests more.</summary>
    public const int MaxReadBytes = 16 * ChecksumBytes;

    /// <summary>Linux drops only whole folios, which can be larger than one request.</summary>
    internal const int DropCacheBytes = 16 << 20;

    private static readonly byte[] ChecksumOfZeroes = SHA256.HashData(new byte[BlockBytes]);

    private long bytesRead;

    public override long LengthBytes { get; } = (disk.LengthBytes + BlockBytes - 1) / BlockBytes * ChecksumBytes;

    /// <summary>Bytes that were read from the disk so far. Holes are not read.</summary>
    public long BytesRead => Interlocked.Read(ref bytesRead);

    public override async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        BlockStatus status = this.CheckRead(offsetBytes, destination.Length);
        if (status != BlockStatus.Ok || offsetBytes % ChecksumBytes != 0 || destination.Length % ChecksumBytes != 0
            || destination.Length > MaxReadBytes)
        {
            return BlockStatus.InvalidArgument;
        }

        long first = offsetBytes / ChecksumBytes * BlockBytes;
        if (file is not null && first % DropCacheBytes == 0)
        {
            await file.DropCacheAsync(BlockRange.FromTo(first, Math.Min(first + DropCacheBytes, disk.LengthBytes)));
        }

        using PooledBuffer buffer = await BufferPool.Shared.RentAsync(BlockBytes);
        for (int at = 0; at < destination.Length && status == BlockStatus.Ok; at += ChecksumBytes)
        {
            long start = first + (at / ChecksumBytes * BlockBytes);
            BlockRange block = BlockRange.FromTo(start, Math.Min(start + BlockBytes, disk.LengthBytes));
            status = await ComputeAsync(block, buffer.Memory[..(int)block.Length], destination.Slice(at, ChecksumBytes));
        }

        return status;
    }

    private async ValueTask<BlockStatus> ComputeAsync(BlockRange block, Memory<byte> content, Memory<byte> checksum)
    {
        if (block.Length == BlockBytes && await IsHoleAsync(block))
        {
            ChecksumOfZeroes.CopyTo(checksum);
            return BlockStatus.Ok;
        }

        BlockStatus status = await disk.ReadAsync(block.Offset, content);
        if (status == BlockStatus.Ok)
        {
            Interlocked.Add(ref bytesRead, block.Length);
            SHA256.HashData(content.Span, checksum.Span);
        }

        return status;
    }

    private async ValueTask<bool> IsHoleAsync(BlockRange block)
    {
        List<BlockExtent> extents = new(1);
        return await disk.GetExtentsAsync(block, extents, maxExtents: 1) == BlockStatus.Ok
            && (extents[0].Kind & ExtentKind.Zero) != 0 && extents[0].Range.Contains(block);
    }
}
