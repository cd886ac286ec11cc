using System.Buffers.Binary;
using System.Numerics;
using System.Runtime.InteropServices;

namespace Colo.Linux;

public static class Crc32C
{
    public const int BlockBytes = 4096;

    public static uint Of(ReadOnlySpan<byte> first, ReadOnlySpan<byte> second = default) => ~Add(Add(uint.MaxValue, first), second);

    /// <summary>The CRC of the CRCs of a block's quarters. The processor computes those in parallel, so this is thrice as fast.</summary>
    public static uint OfBlock(ReadOnlySpan<byte> block)
    {
        const int Words = BlockBytes / 4 / sizeof(ulong);
        ReadOnlySpan<ulong> words = MemoryMarshal.Cast<byte, ulong>(block[..BlockBytes]);
        ReadOnlySpan<ulong> first = words[..Words], second = words.Slice(Words, Words);
        ReadOnlySpan<ulong> third = words.Slice(2 * Words, Words), fourth = words.Slice(3 * Words, Words);
        uint a = uint.MaxValue, b = uint.MaxValue, c = uint.MaxValue, d = uint.MaxValue;
        for (int i = 0; i < Words; i++)
        {
            a = BitOperations.Crc32C(a, first[i]);
            b = BitOperations.Crc32C(b, second[i]);
            c = BitOperations.Crc32C(c, third[i]);
            d = BitOperations.Crc32C(d, fourth[i]);
        }

        return ~BitOperations.Crc32C(BitOperations.Crc32C(uint.MaxValue, a | ((ulong)b << 32)), c | ((ulong)d << 32));
    }

    private static uint Add(uint crc, ReadOnlySpan<byte> bytes)
    {
        for (; bytes.Length >= sizeof(ulong); bytes = bytes[sizeof(ulong)..])
        {
            crc = BitOperations.Crc32C(crc, BinaryPrimitives.ReadUInt64LittleEndian(bytes));
        }

        foreach (byte value in bytes)
        {
            crc = BitOperations.Crc32C(crc, value);
        }

        return crc;
    }
}
