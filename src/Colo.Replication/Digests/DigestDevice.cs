using System.Security.Cryptography;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// A read-only device that holds a random key, and then the <see cref="GrainDigests"/> of another disk. A primary reads it over NBD to find
/// the grains that it must copy.
/// </summary>
/// <remarks>Agents of two versions may use it together. Another grain or another digest needs an export with another name.</remarks>
/// <param name="disk">Not owned.</param>
public sealed class DigestDevice(IBlockDevice disk) : ComputedDevice
{
    /// <summary>One request covers at most this much of the disk.</summary>
    internal const int MaxRangeBytes = 16 << 20;

    private readonly byte[] key = RandomNumberGenerator.GetBytes(GrainDigests.KeyBytes);

    public override long LengthBytes => OffsetOf(disk.LengthBytes);

    public override async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        if (offsetBytes == 0 && destination.Length == key.Length)
        {
            key.CopyTo(destination);
            return BlockStatus.Ok;
        }

        if (this.CheckRead(offsetBytes, destination.Length) != BlockStatus.Ok || offsetBytes < key.Length
            || offsetBytes % GrainDigests.DigestBytes != 0 || destination.Length % GrainDigests.DigestBytes != 0
            || destination.Length > GrainDigests.BytesFor(MaxRangeBytes))
        {
            return BlockStatus.InvalidArgument;
        }

        BlockRange range = BlockRange.FromTo(DiskOffsetOf(offsetBytes), DiskOffsetOf(offsetBytes + destination.Length));
        return await new GrainDigests(disk, key).ComputeAsync(range, destination);
    }

    internal static long OffsetOf(long diskOffsetBytes) => GrainDigests.KeyBytes + GrainDigests.BytesFor(diskOffsetBytes);

    private long DiskOffsetOf(long offsetBytes) =>
        Math.Min((offsetBytes - key.Length) / GrainDigests.DigestBytes * GrainDigests.GrainBytes, disk.LengthBytes);
}
