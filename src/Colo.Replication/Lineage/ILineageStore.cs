using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Stores a replica's lineage record, activity log and dirty map beside its disk. Failures throw IOException. Calls for the same one of the
/// three never overlap. Calls for different ones may.
/// </summary>
public interface ILineageStore : IActivityStore
{
    /// <summary>Null if the journal ends with the process.</summary>
    IJournalStore? Journal => null;

    /// <summary>Returns <see cref="LineageRecord.Empty"/> for a new replica.</summary>
    ValueTask<LineageRecord> ReadAsync();

    /// <summary>The write is atomic, and durable on return.</summary>
    ValueTask WriteAsync(LineageRecord record);

    /// <summary>
    /// Reads units of the map as last written, in the form of <see cref="Colo.Blocks.DirtyBitmap.CopyTo"/>. Damaged units read as all set.
    /// Called only for a map that was written all over before.
    /// </summary>
    /// <param name="offsetBytes">Multiple of <see cref="MapUnitBytes"/>.</param>
    /// <param name="destination">Whole units. The map's last may be shorter.</param>
    ValueTask ReadMapAsync(long offsetBytes, Memory<byte> destination);

    /// <summary>The map is written in units of this size, so that a store can add a checksum to each.</summary>
    public const int MapUnitBytes = 504;

    /// <summary>
    /// Writes whole units synchronously, aligned as for <see cref="ReadMapAsync"/>. They survive a process crash on return, and a power
    /// loss after <see cref="SyncMapAsync"/>.
    /// </summary>
    void WriteMap(long offsetBytes, ReadOnlySpan<byte> source);

    /// <summary>Like <see cref="WriteMap"/> with all bits set or clear. A store for large disks does that without writing each.</summary>
    void FillMap(BlockRange units, bool isSet)
    {
        byte[] bits = new byte[units.Length];
        Array.Fill(bits, isSet ? byte.MaxValue : byte.MinValue);
        WriteMap(units.Offset, bits);
    }

    /// <summary>The units from this offset on whose bits are known to be all equal. The length is 0 if they must be read.</summary>
    (long LengthBytes, bool IsSet) FindUniformMap(long offsetBytes) => default;

    /// <summary>Everything that <see cref="WriteMap"/> has written before this call is durable when it returns.</summary>
    ValueTask SyncMapAsync();
}

/// <summary>Stores an <see cref="ActivityLog"/>. Failures throw IOException.</summary>
public interface IActivityStore
{
    /// <summary>Here and in the record, extents have the <see cref="ActivityLog.ExtentBytesOf"/> of the disk's current size.</summary>
    ValueTask<IReadOnlyList<int>> ReadActivityAsync();

    /// <summary>The write is atomic, and durable on return.</summary>
    ValueTask WriteActivityAsync(IReadOnlyList<int> extents);
}
