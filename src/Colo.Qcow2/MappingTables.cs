using System.Buffers;
using System.Buffers.Binary;
using System.Numerics;
using Colo.Blocks;

namespace Colo.Qcow2;

internal enum RunKind
{
    NotLoaded,
    Hole,
    Zero,
    Data,

    /// <summary>The run lies in one cluster. Its file offset is the cluster's descriptor.</summary>
    Compressed,
}

internal readonly record struct MappedRun(RunKind Kind, long FileOffset, long LengthBytes);

/// <summary>
/// The L2 entry of one cluster. A bit of <paramref name="Data"/> or <paramref name="Zero"/> stands for a grain, never both for the same
/// one. <paramref name="FileOffset"/> is 0 if the cluster is not allocated in the file. For a compressed cluster it is negative: the
/// complement of the descriptor.
/// </summary>
internal readonly record struct L2Entry(long FileOffset, uint Data, uint Zero)
{
    public const ulong OffsetMask = 0x00ff_ffff_ffff_fe00;
    public const ulong Compressed = 1UL << 62;

    /// <summary>Set in L1 and L2 entries whose cluster has exactly one reference, which is always so without snapshots.</summary>
    public const ulong Copied = 1UL << 63;

    public static L2Entry Decode(ulong word, ulong bitmap, bool extended)
    {
        if ((word & Compressed) != 0)
        {
            return new(~(long)(word & (Compressed - 1)), uint.MaxValue, 0);
        }

        long offset = (long)(word & OffsetMask);
        uint zero = (uint)(word & 1);
        return extended ? new(offset, (uint)bitmap, (uint)(bitmap >> 32)) : new(offset, offset == 0 ? 0 : 1 - zero, zero);
    }
}

/// <summary>
/// The L1 table and a cache of slices of L2 tables. The file always has the same content, so a slice can be dropped at any time.
/// Look-ups need no lock. Everything else runs under the image's lock.
/// </summary>
internal sealed class MappingTables(IImageFile file, Geometry geometry, ulong[] l1, int cacheBytes)
{
    private readonly int maximumSlices = Math.Max(2, cacheBytes / geometry.SliceBytes);
    private readonly L2Slice?[]?[] slices = new L2Slice?[]?[l1.Length];

    /// <summary>All slices in memory. <see cref="next"/> is the next candidate for eviction.</summary>
    private readonly List<L2Slice> ring = [];
    private int next;

    public long TableOffset(long diskOffset) => (long)(Volatile.Read(ref l1[geometry.L1Index(diskOffset)]) & L2Entry.OffsetMask);

    /// <summary>Links an L2 table, after the L1 entry was written to the file.</summary>
    public void SetTable(long diskOffset, long tableOffset) => Volatile.Write(ref l1[geometry.L1Index(diskOffset)], (ulong)tableOffset);

    /// <summary>The longest run of one kind that is contiguous in the file. It never exceeds its slice.</summary>
    public MappedRun Find(long diskOffset, long maximumBytes)
    {
        if (TableOffset(diskOffset) == 0)
        {
            return new(RunKind.Hole, 0, Math.Min(maximumBytes, geometry.TableEnd(diskOffset) - diskOffset));
        }

        if (TryGet(diskOffset) is not { } slice)
        {
            return default;
        }

        int index = geometry.EntryIndex(diskOffset);
        L2Entry entry = slice[index];
        long inCluster = geometry.OffsetInCluster(diskOffset);
        if (entry.FileOffset < 0)
        {
            return new(RunKind.Compressed, ~entry.FileOffset, Math.Min(maximumBytes, geometry.ClusterBytes - inCluster));
        }

        int grain = (int)(inCluster >> geometry.GrainBits);
        RunKind kind = KindOf(entry, grain);
        long fileOffset = entry.FileOffset + inCluster;
        long end = diskOffset - inCluster;
        while (true)
        {
            int endGrain = RunEnd(entry, grain, kind);
            end += (long)endGrain << geometry.GrainBits;
            if (endGrain < geometry.GrainsPerCluster || end - diskOffset >= maximumBytes || ++index == geometry.SliceEntries)
            {
                break;
            }

            entry = slice[index];
            grain = 0;
            if (KindOf(entry, grain) != kind || (kind == RunKind.Data && entry.FileOffset != fileOffset + end - diskOffset))
            {
                break;
            }
        }

        return new(kind, fileOffset, Math.Min(end - diskOffset, maximumBytes));
    }

    /// <summary>The slice that maps an offset, from memory or from the file. Its L2 table must exist.</summary>
    public BlockStatus Load(long diskOffset, out L2Slice slice)
    {
        if (TryGet(diskOffset) is { } known)
        {
            slice = known;
            return BlockStatus.Ok;
        }

        slice = new L2Slice(geometry, geometry.L1Index(diskOffset), geometry.SliceIndex(diskOffset));
        byte[] bytes = ArrayPool<byte>.Shared.Rent(geometry.SliceBytes);
        BlockStatus status =
            file.Read(TableOffset(diskOffset) + ((long)slice.SliceIndex * geometry.SliceBytes), bytes.AsSpan(0, geometry.SliceBytes));
        if (status == BlockStatus.Ok)
        {
            slice.Fill(bytes);
            Keep(slice);
        }

        ArrayPool<byte>.Shared.Return(bytes);
        return status;
    }

    public long EntryOffset(L2Slice slice, int index) =>
        (long)(l1[slice.L1Index] & L2Entry.OffsetMask) + ((long)slice.SliceIndex * geometry.SliceBytes)
        + ((long)index * geometry.EntryBytes);

    public void Clear()
    {
        Array.Clear(l1);
        Array.Clear(slices);
        ring.Clear();
        next = 0;
    }

    private static RunKind KindOf(L2Entry entry, int grain) =>
        ((entry.Data >> grain) & 1) != 0 ? RunKind.Data : ((entry.Zero >> grain) & 1) != 0 ? RunKind.Zero : RunKind.Hole;

    private int RunEnd(L2Entry entry, int first, RunKind kind)
    {
        uint same = kind switch
        {
            RunKind.Data => entry.Data,
            RunKind.Zero => entry.Zero,
            _ => ~(entry.Data | entry.Zero),
        };
        return Math.Min(first + BitOperations.TrailingZeroCount(~((ulong)same >> first)), geometry.GrainsPerCluster);
    }

    private L2Slice? TryGet(long diskOffset)
    {
        L2Slice?[]? table = Volatile.Read(ref slices[geometry.L1Index(diskOffset)]);
        L2Slice? slice = table is null ? null : Volatile.Read(ref table[geometry.SliceIndex(diskOffset)]);
        if (slice is { IsUsed: false })
        {
            slice.IsUsed = true;
        }

        return slice;
    }

    private void Keep(L2Slice slice)
    {
        if (ring.Count < maximumSlices)
        {
            ring.Add(slice);
        }
        else
        {
            while (ring[next].IsUsed)
            {
                ring[next].IsUsed = false;
                next = (next + 1) % ring.Count;
            }

            Volatile.Write(ref slices[ring[next].L1Index]![ring[next].SliceIndex], null);
            ring[next] = slice;
            next = (next + 1) % ring.Count;
        }

        L2Slice?[] table = slices[slice.L1Index] ?? new L2Slice?[geometry.SlicesPerTable];
        Volatile.Write(ref table[slice.SliceIndex], slice);
        Volatile.Write(ref slices[slice.L1Index], table);
    }
}

/// <summary>
/// A part of an L2 table in memory. Readers take no lock, so an entry's offset is stored before the bitmap that refers to it, and read
/// after it.
/// </summary>
internal sealed class L2Slice(Geometry geometry, int l1Index, int sliceIndex)
{
    private readonly ulong[] words = new ulong[geometry.SliceBytes / sizeof(ulong)];

    public int L1Index => l1Index;

    public int SliceIndex => sliceIndex;

    /// <summary>Set by every use, cleared when the slice was considered for eviction.</summary>
    public bool IsUsed { get; set; } = true;

    public L2Entry this[int index]
    {
        get
        {
            ulong bitmap = geometry.ExtendedL2 ? Volatile.Read(ref words[(2 * index) + 1]) : 0;
            return L2Entry.Decode(Volatile.Read(ref words[geometry.EntryWords * index]), bitmap, geometry.ExtendedL2);
        }
    }

    public void Fill(ReadOnlySpan<byte> bytes)
    {
        for (int i = 0; i < words.Length; i++)
        {
            words[i] = BinaryPrimitives.ReadUInt64BigEndian(bytes[(i * sizeof(ulong))..]);
        }
    }

    /// <summary>Replaces an entry. Only images with extended L2 entries are written.</summary>
    public void Set(int index, L2Entry entry)
    {
        Volatile.Write(ref words[2 * index], (ulong)entry.FileOffset);
        Volatile.Write(ref words[(2 * index) + 1], entry.Data | ((ulong)entry.Zero << 32));
    }
}
