using System.Runtime.InteropServices;
using Colo.Blocks;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>Test data. Each sector repeats the number of its write and its own number, which reveals torn or misplaced data.</summary>
internal static class Content
{
    public const int Torn = -1;

    /// <summary>The sector is in a damaged block of a snapshot.</summary>
    public const int Unreadable = -2;

    public static void Fill(Span<byte> buffer, int firstSector, int value)
    {
        for (int i = 0; i < buffer.Length / Medium.SectorBytes; i++)
        {
            MemoryMarshal.Cast<byte, long>(buffer.Slice(i * Medium.SectorBytes, Medium.SectorBytes)).Fill(Word(value, firstSector + i));
        }
    }

    /// <summary>Returns the number of the write, 0 for zeroes, or <see cref="Torn"/>.</summary>
    public static int ValueOf(ReadOnlySpan<byte> sector, int number)
    {
        if (sector.IsAllZero())
        {
            return 0;
        }

        ReadOnlySpan<long> words = MemoryMarshal.Cast<byte, long>(sector);
        int value = (int)words[0];
        return value > 0 && !words.ContainsAnyExcept(Word(value, number)) ? value : Torn;
    }

    public static int[] ValuesOf(ReadOnlySpan<byte> disk, int firstSector = 0)
    {
        int[] values = new int[disk.Length / Medium.SectorBytes];
        for (int i = 0; i < values.Length; i++)
        {
            values[i] = ValueOf(disk.Slice(i * Medium.SectorBytes, Medium.SectorBytes), firstSector + i);
        }

        return values;
    }

    private static long Word(int value, int sector) => ((long)sector << 32) | (uint)value;
}
