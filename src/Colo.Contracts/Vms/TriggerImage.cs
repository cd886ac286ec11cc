using System.Buffers.Binary;

namespace Colo.Contracts;

/// <summary>An empty qcow image of version 1. QEMU's replication driver needs two of them to trigger the checkpoints of a disk.</summary>
public static class TriggerImage
{
    public const int Bytes = 64 << 10;

    /// <summary>The L1 table follows the header directly.</summary>
    public const int TableOffset = 48;

    /// <summary>The header of QEMU's block/qcow.c. One L2 table covers the whole disk, so the L1 table has one entry.</summary>
    public static byte[] Create()
    {
        const int Version = 1, DiskBytes = 1 << 20, ClusterBits = 12, L2Bits = 9;
        byte[] bytes = new byte[Bytes];
        Span<byte> header = bytes.AsSpan(0, TableOffset);
        ReadOnlySpan<byte> magic = [(byte)'Q', (byte)'F', (byte)'I', 0xfb];
        magic.CopyTo(header);
        BinaryPrimitives.WriteInt32BigEndian(header[4..], Version);
        BinaryPrimitives.WriteInt64BigEndian(header[24..], DiskBytes);
        header[32] = ClusterBits;
        header[33] = L2Bits;
        BinaryPrimitives.WriteInt64BigEndian(header[40..], TableOffset);
        return bytes;
    }
}
