using System.Buffers.Binary;
using Colo.Linux;

namespace Colo.Replication;

/// <summary>A layer's file has two header slots, a table with one entry for each grain of the disk, and slots for the grains.</summary>
internal readonly record struct LayerLayout(long DiskBytes)
{
    public const int GrainBytes = 16 << 10;
    public const int HeaderSlotBytes = 4096;
    public const int TableAt = 2 * HeaderSlotBytes;

    /// <summary>The most grains that are read or saved in one step. A bit mask describes them.</summary>
    public const int RunGrains = 64;
    public const int RunBytes = RunGrains * GrainBytes;

    public long Grains => (DiskBytes + GrainBytes - 1) / GrainBytes;

    public long TableEnd => EntryAt(Grains);

    /// <summary>A grain that is saved again takes a further slot, until its former one is reclaimed.</summary>
    public int SpareSlots => (int)Math.Min(8 + (Grains / 64), 4096);

    public long Slots => Math.Min(Grains + SpareSlots, LayerEntry.Zero);

    public long FileBytes => SlotAt(Slots);

    public static long EntryAt(long grain) => TableAt + (grain * LayerEntry.Bytes);

    public long SlotAt(long slot) => (((TableEnd + GrainBytes - 1) / GrainBytes) + slot) * GrainBytes;
}

/// <summary>An entry of the table. All zeroes mean that the layer lacks the grain.</summary>
/// <param name="Batch">The flush that made it durable, counted from 1.</param>
/// <param name="Slot">The place of the grain's content, or <see cref="Zero"/> or <see cref="Unreadable"/>.</param>
/// <param name="Checksum">The CRC-32C of that content.</param>
internal readonly record struct LayerEntry(uint Batch, uint Slot, uint Checksum)
{
    public const int Bytes = 16;
    public const uint Zero = uint.MaxValue - 1;
    public const uint Unreadable = uint.MaxValue;

    public bool HasData => Slot < Zero;

    /// <summary>A damaged entry counts as unreadable and not as absent, because its grain may have been overwritten.</summary>
    public static LayerEntry Parse(ReadOnlySpan<byte> bytes, long grain) =>
        BinaryPrimitives.ReadUInt32LittleEndian(bytes[12..]) != ChecksumOf(bytes, grain) ? new(0, Unreadable, 0) : new(
            BinaryPrimitives.ReadUInt32LittleEndian(bytes),
            BinaryPrimitives.ReadUInt32LittleEndian(bytes[4..]),
            BinaryPrimitives.ReadUInt32LittleEndian(bytes[8..]));

    public void WriteTo(Span<byte> bytes, long grain)
    {
        BinaryPrimitives.WriteUInt32LittleEndian(bytes, Batch);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes[4..], Slot);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes[8..], Checksum);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes[12..], ChecksumOf(bytes, grain));
    }

    /// <summary>Covers the grain's number, so that an entry at the wrong place is detected.</summary>
    private static uint ChecksumOf(ReadOnlySpan<byte> bytes, long grain)
    {
        Span<byte> place = stackalloc byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(place, grain);
        return Crc32C.Of(place, bytes[..12]);
    }
}

/// <summary>Describes the last flush that is known to be complete. The slots are written alternately.</summary>
/// <param name="Number">The snapshot's ID.</param>
/// <param name="Entries">The table has at least so many. Fewer reveal a part that was zeroed.</param>
internal readonly record struct LayerHeader(long Number, long DiskBytes, uint Batch, long Entries)
{
    /// <summary>"COLOLAYR".</summary>
    private const ulong Magic = 0x5259414c4f4c4f43;
    private const uint Version = 1;
    private const int ChecksumAt = 40;

    public static LayerHeader? Parse(ReadOnlySpan<byte> slot)
    {
        bool isValid = BinaryPrimitives.ReadUInt64LittleEndian(slot) == Magic
            && BinaryPrimitives.ReadUInt32LittleEndian(slot[8..]) == Version
            && BinaryPrimitives.ReadUInt32LittleEndian(slot[ChecksumAt..]) == Crc32C.Of(slot[..ChecksumAt]);
        return !isValid ? null : new LayerHeader(
            BinaryPrimitives.ReadInt64LittleEndian(slot[16..]),
            BinaryPrimitives.ReadInt64LittleEndian(slot[24..]),
            BinaryPrimitives.ReadUInt32LittleEndian(slot[12..]),
            BinaryPrimitives.ReadInt64LittleEndian(slot[32..]));
    }

    public byte[] ToSlot()
    {
        byte[] slot = new byte[LayerLayout.HeaderSlotBytes];
        BinaryPrimitives.WriteUInt64LittleEndian(slot, Magic);
        BinaryPrimitives.WriteUInt32LittleEndian(slot.AsSpan(8), Version);
        BinaryPrimitives.WriteUInt32LittleEndian(slot.AsSpan(12), Batch);
        BinaryPrimitives.WriteInt64LittleEndian(slot.AsSpan(16), Number);
        BinaryPrimitives.WriteInt64LittleEndian(slot.AsSpan(24), DiskBytes);
        BinaryPrimitives.WriteInt64LittleEndian(slot.AsSpan(32), Entries);
        BinaryPrimitives.WriteUInt32LittleEndian(slot.AsSpan(ChecksumAt), Crc32C.Of(slot.AsSpan(0, ChecksumAt)));
        return slot;
    }
}
