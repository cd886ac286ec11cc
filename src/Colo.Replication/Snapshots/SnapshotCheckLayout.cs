using System.Security.Cryptography;
using Colo.Blocks;
using static Colo.Replication.LayerLayout;

namespace Colo.Replication;

/// <summary>
/// The device through which a verify checks a snapshot has three parts. The first is the snapshot's content, and a write to it is a repair.
/// The second has the SHA-256 of each grain, or zeroes if it is unreadable. The third is the bitmap of the grains in the snapshot's layer.
/// </summary>
/// <remarks>Agents of two versions may use it together. Another layout needs an export with another name.</remarks>
internal readonly record struct SnapshotCheckLayout(long ContentBytes)
{
    public const int ChecksumBytes = SHA256.HashSizeInBytes;

    /// <summary>The answer to a request after the snapshot was removed.</summary>
    public const BlockStatus Removed = BlockStatus.NotPermitted;

    public long BitmapAt => ChecksumAt(ContentBytes);

    public long LengthBytes => BitmapAt + DirtyBitmap.StoredBytesFor(ContentBytes, GrainBytes);

    public long ChecksumAt(long contentOffset) => ContentBytes + ((contentOffset + GrainBytes - 1) / GrainBytes * ChecksumBytes);

    public long ContentAt(long checksumOffset) => Math.Min((checksumOffset - ContentBytes) / ChecksumBytes * GrainBytes, ContentBytes);

    public BlockRange ChecksumsOf(BlockRange run) => BlockRange.FromTo(ChecksumAt(run.Offset), ChecksumAt(run.End));

    /// <summary>True for whole grains of the content, at most a run.</summary>
    public bool IsRun(BlockRange range) =>
        range.Length is > 0 and <= RunBytes && range.End <= ContentBytes && range.ExpandTo(GrainBytes, ContentBytes) == range;
}
