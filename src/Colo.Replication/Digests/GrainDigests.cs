using System.Security.Cryptography;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>Computes a digest of each 4 KiB of a disk. Holes are not read. The digest of a hole, or of zeroes, is zero.</summary>
/// <remarks>
/// The digest is AES-GMAC, which is several times as fast as SHA-256. The key is random, and no guest sees it or a digest. So two different
/// grains have the same digest with a probability below 2^-119, whatever a guest writes. The nonce is fixed, because GMAC serves as a
/// universal hash here. It authenticates nothing.
/// </remarks>
/// <param name="calls">Lists each call to the disk while it runs.</param>
internal sealed class GrainDigests(IBlockDevice disk, byte[] key, PendingCalls? calls = null)
{
    public const int GrainBytes = 4096;
    public const int DigestBytes = 16;
    public const int KeyBytes = 16;

    /// <summary>Small extents are read together, one on each I/O thread of a file.</summary>
    private const int ReadsInFlight = 8;
    private const int ReadBytes = 128 << 10;

    private static readonly byte[] Nonce = new byte[12];

    public static long BytesFor(long diskBytes) => (diskBytes + GrainBytes - 1) / GrainBytes * DigestBytes;

    /// <param name="range">Whole grains.</param>
    public async Task<BlockStatus> ComputeAsync(BlockRange range, Memory<byte> digests)
    {
        digests.Span.Clear();
        using AesGcm gmac = new(key, DigestBytes);
        foreach (BlockRange[] pieces in (await FindDataAsync(range)).Chunk(ReadsInFlight))
        {
            // This thread may have to answer the guest. And cached data would occupy it for the whole range.
            await Task.Yield();
            int stride = (int)pieces.Max(piece => piece.Length);
            using PooledBuffer buffer = await BufferPool.Shared.RentAsync(pieces.Length * stride);
            Memory<byte>[] contents = [.. pieces.Select((piece, i) => buffer.Memory.Slice(i * stride, (int)piece.Length))];
            BlockStatus[] reads = await Task.WhenAll(pieces.Select((piece, i) => WatchAsync(disk.ReadAsync(piece.Offset, contents[i]))));
            for (int i = 0; i < pieces.Length; i++)
            {
                if (reads[i] != BlockStatus.Ok)
                {
                    return reads[i];
                }

                Compute(gmac, contents[i].Span, digests.Span[(int)BytesFor(pieces[i].Offset - range.Offset)..]);
            }
        }

        return BlockStatus.Ok;
    }

    private static void Compute(AesGcm gmac, ReadOnlySpan<byte> content, Span<byte> digests)
    {
        for (int at = 0; at < content.Length; at += GrainBytes, digests = digests[DigestBytes..])
        {
            ReadOnlySpan<byte> grain = content.Slice(at, Math.Min(GrainBytes, content.Length - at));
            if (grain.ContainsAnyExcept((byte)0))
            {
                gmac.Encrypt(Nonce, plaintext: [], ciphertext: [], digests[..DigestBytes], associatedData: grain);
            }
        }
    }

    /// <summary>Returns the pieces to read. A disk that cannot report its holes is read in full.</summary>
    private async Task<List<BlockRange>> FindDataAsync(BlockRange range)
    {
        List<BlockRange> pieces = [];
        for (BlockRange rest = range; !rest.IsEmpty;)
        {
            List<BlockExtent> extents = [];
            if (await WatchAsync(disk.GetExtentsAsync(rest, extents)) != BlockStatus.Ok || extents.Count == 0)
            {
                extents = [new(rest, ExtentKind.Data)];
            }

            foreach (BlockExtent extent in extents.Where(extent => (extent.Kind & ExtentKind.Zero) == 0))
            {
                BlockRange data = extent.Range.ExpandTo(GrainBytes, range.End);
                for (long at = data.Offset; at < data.End; at += ReadBytes)
                {
                    pieces.Add(BlockRange.FromTo(at, Math.Min(at + ReadBytes, data.End)));
                }
            }

            rest = BlockRange.FromTo(Math.Min(extents[^1].Range.End, range.End), range.End);
        }

        return pieces;
    }

    private Task<BlockStatus> WatchAsync(ValueTask<BlockStatus> call) => (calls?.WaitAsync(call) ?? call).AsTask();
}
