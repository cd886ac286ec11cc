using System.Buffers;
using System.IO.Compression;
using Colo.Blocks;

namespace Colo.Qcow2;

/// <summary>Reads clusters that are compressed with deflate (docs/interop/qcow2, "Compressed Clusters Descriptor").</summary>
internal static class CompressedClusters
{
    private const int SectorBytes = 512;

    /// <summary>The length includes padding up to the next sector. It is at most two clusters.</summary>
    public static (long OffsetBytes, int LengthBytes) Locate(Geometry geometry, long descriptor)
    {
        int offsetBits = 62 - (geometry.ClusterBits - 8);
        long offset = descriptor & ((1L << offsetBits) - 1);
        return (offset, (int)((((descriptor >> offsetBits) + 1) * SectorBytes) - (offset % SectorBytes)));
    }

    /// <returns><see cref="BlockStatus.IoError"/> if the data does not expand to a whole cluster.</returns>
    public static BlockStatus Read(IImageFile file, Geometry geometry, long descriptor, int offsetInCluster, Span<byte> destination)
    {
        (long offset, int length) = Locate(geometry, descriptor);
        byte[] packed = ArrayPool<byte>.Shared.Rent(length + geometry.ClusterBytes);
        try
        {
            // The zeroes that are read past the end of a truncated file could be valid input.
            int stored = (int)Math.Clamp(file.LengthBytes - offset, 0, length);
            Span<byte> cluster = packed.AsSpan(length, geometry.ClusterBytes);
            if (file.Read(offset, packed.AsSpan(0, stored)) is not BlockStatus.Ok and var failure)
            {
                return failure;
            }

            using DeflateStream deflate = new(new MemoryStream(packed, 0, stored), CompressionMode.Decompress);
            deflate.ReadExactly(cluster);
            cluster.Slice(offsetInCluster, destination.Length).CopyTo(destination);
            return BlockStatus.Ok;
        }
        catch (Exception e) when (e is InvalidDataException or IOException)
        {
            return BlockStatus.IoError;
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(packed);
        }
    }
}
