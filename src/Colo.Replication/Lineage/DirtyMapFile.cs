using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The bitmap of dirty grains, in memory and in a file. A bit is set in the file first, so a writer that finds it set in memory need not
/// wait. A bit is cleared in memory first, so a crash can only leave too many bits set.
/// </summary>
internal sealed class DirtyMapFile(ILineageStore store, long lengthBytes)
{
    public const int GrainBytes = 4096;

    private const int UnitBytes = ILineageStore.MapUnitBytes;

    /// <summary>The whole map is read in steps of about 64 KiB.</summary>
    private const int UnitsPerTransfer = 128;

    private const int PieceBytes = 8 * UnitBytes;
    private const long DiskBytesPerMapByte = 8 * GrainBytes;
    private const long PieceRangeBytes = PieceBytes * DiskBytesPerMapByte;

    private readonly Lock gate = new();
    private readonly byte[] piece = new byte[PieceBytes];
    private long attachment;

    public DirtyBitmap Dirty { get; } = new(lengthBytes, GrainBytes);

    public long Attachment => Volatile.Read(ref attachment);

    public async ValueTask LoadAsync()
    {
        byte[] stored = new byte[Math.Min(UnitsPerTransfer * UnitBytes, Dirty.StoredBytes)];
        for (long at = 0; at < Dirty.StoredBytes;)
        {
            if (store.FindUniformMap(at) is (var length, var isSet) && length > 0)
            {
                Dirty.Set(isSet ? BlockRange.FromTo(DiskOffsetOf(at), DiskOffsetOf(at + length)) : default);
                at += length;
                continue;
            }

            Memory<byte> units = stored.AsMemory(0, (int)Math.Min(stored.Length, Dirty.StoredBytes - at));
            await store.ReadMapAsync(at, units);
            Dirty.UnionWith(at, units.Span);
            at += units.Length;
        }
    }

    public bool TryMark(BlockRange range)
    {
        if (Dirty.IsAllSet(range))
        {
            return true;
        }

        try
        {
            Mark(range);
            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    public void Mark(BlockRange range)
    {
        lock (gate)
        {
            for (long from = range.Offset; from < range.End;)
            {
                BlockRange part = FirstPart(from, range.End);
                if (!Dirty.IsAllSet(part))
                {
                    Store(part, set: true);
                    Dirty.Set(part);
                }

                from = part.End;
            }
        }
    }

    public void Clear(long ofAttachment, IEnumerable<BlockRange> ranges)
    {
        lock (gate)
        {
            Invariant.Assert(ofAttachment <= attachment, "only an attachment that has begun clears dirty bits");
            if (ofAttachment != attachment)
            {
                return;
            }

            foreach (BlockRange range in ranges)
            {
                Dirty.Clear(range);
                for (long from = range.Offset; from < range.End;)
                {
                    BlockRange part = FirstPart(from, range.End);
                    Store(part, set: false);
                    from = part.End;
                }
            }
        }
    }

    public void BeginAttachment()
    {
        lock (gate)
        {
            attachment++;
        }
    }

    public async ValueTask EraseAsync()
    {
        lock (gate)
        {
            Dirty.ClearAll();
            store.FillMap(new(0, Dirty.StoredBytes), isSet: false);
        }

        await store.SyncMapAsync();
    }

    public ValueTask SyncAsync() => store.SyncMapAsync();

    private long DiskOffsetOf(long mapOffset) => Math.Min(mapOffset * DiskBytesPerMapByte, lengthBytes);

    /// <summary>A run of whole pieces, or a part of one piece.</summary>
    private static BlockRange FirstPart(long from, long end) => from % PieceRangeBytes == 0 && end - from >= PieceRangeBytes
        ? BlockRange.FromTo(from, end / PieceRangeBytes * PieceRangeBytes)
        : BlockRange.FromTo(from, Math.Min(end, ((from / PieceRangeBytes) + 1) * PieceRangeBytes));

    /// <summary>Writes the map units that cover a result of <see cref="FirstPart"/>. The caller must hold the lock.</summary>
    private void Store(BlockRange part, bool set)
    {
        if (part.Length > PieceRangeBytes)
        {
            store.FillMap(new(part.Offset / DiskBytesPerMapByte, part.Length / DiskBytesPerMapByte), set);
            return;
        }

        long firstGrain = part.Offset / GrainBytes;
        long lastGrain = (part.End - 1) / GrainBytes;
        long at = firstGrain / 8 / UnitBytes * UnitBytes;
        long end = Math.Min(((lastGrain / 8 / UnitBytes) + 1) * UnitBytes, Dirty.StoredBytes);
        Span<byte> words = piece.AsSpan(0, (int)(end - at));
        Dirty.CopyTo(at, words);
        if (set)
        {
            SetBits(words, (int)(firstGrain - (at * 8)), (int)(lastGrain - (at * 8)));
        }

        store.WriteMap(at, words);
    }

    private static void SetBits(Span<byte> bytes, int first, int last)
    {
        byte head = (byte)(0xff << (first % 8));
        byte tail = (byte)(0xff >> (7 - (last % 8)));
        if (first / 8 == last / 8)
        {
            bytes[first / 8] |= (byte)(head & tail);
            return;
        }

        bytes[first / 8] |= head;
        bytes[((first / 8) + 1)..(last / 8)].Fill(0xff);
        bytes[last / 8] |= tail;
    }
}
