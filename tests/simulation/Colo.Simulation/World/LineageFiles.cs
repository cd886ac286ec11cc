using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Engine;

namespace Colo.Simulation.World;

/// <summary>
/// The lineage files of a replica. The record and the activity log are written atomically. The dirty map has the agent's format, and a
/// power loss may revert its unsynced sectors. Faults can corrupt each file.
/// </summary>
internal sealed class LineageFiles
{
    public const int GrainBytes = 4096;

    private readonly byte[] durable;
    private readonly byte[] map;
    private long syncs;
    private long synced;

    public LineageFiles(long diskBytes)
    {
        DirtyBitmap bits = new(diskBytes, GrainBytes);
        GrainCount = bits.GrainCount;
        durable = new byte[MapSector.CountOf(bits.StoredBytes) * MapSector.Bytes];
        map = new byte[durable.Length];
    }

    private LineageFiles(LineageFiles other)
    {
        GrainCount = other.GrainCount;
        durable = (byte[])other.durable.Clone();
        map = (byte[])other.durable.Clone();
        (Record, Activity) = (other.Record, other.Activity);
    }

    /// <summary>The map of the largest simulated disk has one sector, so growing changes only this number.</summary>
    public long GrainCount { get; set; }

    public LineageRecord Record { get; set; } = LineageRecord.Empty;

    public IReadOnlyList<int> Activity { get; set; } = [];

    /// <summary>The file's checksum is wrong.</summary>
    public bool IsRecordRotten { get; set; }

    public bool IsActivityRotten { get; set; }

    /// <summary>True if the bit would survive a crash of the process.</summary>
    public bool IsMarked(long offsetBytes) => IsSet(map, offsetBytes);

    /// <summary>True if the bit would survive a power loss.</summary>
    public bool IsMarkedDurably(long offsetBytes) => IsSet(durable, offsetBytes);

    public bool HasMarks => Marked().Any();

    public bool IsHot(long offsetBytes) => Activity.Contains((int)(offsetBytes / ActivityLog.MinExtentBytes));

    public void Read(long offsetBytes, Span<byte> bits)
    {
        for (int at = 0, index = (int)(offsetBytes / MapSector.BitBytes); at < bits.Length; at += MapSector.BitBytes, index++)
        {
            MapSector.TryRead(
                map.AsSpan(index * MapSector.Bytes, MapSector.Bytes), index,
                bits.Slice(at, Math.Min(MapSector.BitBytes, bits.Length - at)));
        }
    }

    /// <summary>Reads without verifying checksums.</summary>
    public void ReadUnchecked(long offsetBytes, Span<byte> bits)
    {
        int first = (int)offsetBytes;
        for (int at = first; at < first + bits.Length; at++)
        {
            bits[at - first] = map[(at / MapSector.BitBytes * MapSector.Bytes) + (at % MapSector.BitBytes)];
        }
    }

    public void Write(long offsetBytes, ReadOnlySpan<byte> bits)
    {
        long first = offsetBytes / MapSector.BitBytes;
        Span<byte> sectors = map.AsSpan((int)first * MapSector.Bytes, (int)MapSector.CountOf(bits.Length) * MapSector.Bytes);
        sectors.Clear();
        MapSector.Write(sectors, first, bits);
    }

    /// <summary>Captures the content that this sync will make durable.</summary>
    public (long Number, byte[] Map) BeginSync() => (++syncs, (byte[])map.Clone());

    public void EndSync((long Number, byte[] Map) begun)
    {
        if (begun.Number > synced)
        {
            synced = begun.Number;
            begun.Map.CopyTo(durable, 0);
        }
    }

    public void LosePower(Dice dice)
    {
        for (int at = 0; at < map.Length; at += MapSector.Bytes)
        {
            if (dice.Chance(0.5))
            {
                durable.AsSpan(at, MapSector.Bytes).CopyTo(map.AsSpan(at));
            }
        }

        map.CopyTo(durable, 0);
        synced = syncs;
    }

    public void DropUnsyncedMarks() => durable.CopyTo(map, 0);

    /// <summary>Erases the bits of one sector of the map. If no bit is set, flips one.</summary>
    public void RotMap(Dice dice)
    {
        int[] marked = [.. Marked()];
        int at = marked.Length > 0 ? dice.Pick(marked) : dice.Below(map.Length);
        if (marked.Length == 0)
        {
            map[at] = durable[at] ^= 0x20;
            return;
        }

        int sector = at / MapSector.Bytes * MapSector.Bytes;
        map.AsSpan(sector, MapSector.BitBytes).Clear();
        durable.AsSpan(sector, MapSector.BitBytes).Clear();
    }

    /// <summary>Offsets of the bytes that have a bit set.</summary>
    private IEnumerable<int> Marked() =>
        Enumerable.Range(0, map.Length).Where(at => at % MapSector.Bytes < MapSector.BitBytes && map[at] != 0);

    /// <summary>Copies the durable content, as an offline backup does.</summary>
    public LineageFiles Copy() => new(this);

    private static bool IsSet(byte[] sectors, long offsetBytes)
    {
        long grain = offsetBytes / GrainBytes;
        long at = grain / 8;
        int index = (int)(at / MapSector.BitBytes);
        Span<byte> bits = stackalloc byte[MapSector.BitBytes];
        MapSector.TryRead(sectors.AsSpan(index * MapSector.Bytes, MapSector.Bytes), index, bits);
        return (bits[(int)(at % MapSector.BitBytes)] & (1 << (int)(grain % 8))) != 0;
    }
}
