using System.Buffers.Binary;
using Colo.Linux;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// One sector of the stored bitmap: 504 bytes of bits, the sector number and a CRC-32C. A disk writes 512 bytes atomically. A damaged
/// sector reads as all changed, so a resync may copy too much but never too little.
/// </summary>
internal static class MapSector
{
    public const int Bytes = 512;
    public const int BitBytes = ILineageStore.MapUnitBytes;

    private const int ChecksumAt = Bytes - sizeof(uint);

    public static long CountOf(long storedBytes) => (storedBytes + BitBytes - 1) / BitBytes;

    /// <summary>Returns false and sets all bits if the sector is damaged, has another number, or was never written.</summary>
    public static bool TryRead(ReadOnlySpan<byte> sector, long number, Span<byte> bits)
    {
        bool isValid = BinaryPrimitives.ReadUInt32LittleEndian(sector[BitBytes..]) == (uint)number
            && BinaryPrimitives.ReadUInt32LittleEndian(sector[ChecksumAt..]) == Crc32C.Of(sector[..ChecksumAt]);
        if (isValid)
        {
            sector[..bits.Length].CopyTo(bits);
        }
        else
        {
            bits.Fill(byte.MaxValue);
        }

        return isValid;
    }

    /// <summary>Encodes the bits into zeroed sectors. Only the last sector of the bitmap may be partly filled.</summary>
    public static void Write(Span<byte> sectors, long first, ReadOnlySpan<byte> bits)
    {
        for (long number = first; !bits.IsEmpty; number++, sectors = sectors[Bytes..])
        {
            int length = Math.Min(BitBytes, bits.Length);
            bits[..length].CopyTo(sectors);
            BinaryPrimitives.WriteUInt32LittleEndian(sectors[BitBytes..], (uint)number);
            BinaryPrimitives.WriteUInt32LittleEndian(sectors[ChecksumAt..], Crc32C.Of(sectors[..ChecksumAt]));
            bits = bits[length..];
        }
    }
}
