using Colo.Replication;
using Colo.Simulation.Engine;

namespace Colo.Simulation.World;

/// <summary>
/// The content of a disk, as stable storage and a page cache. It outlives processes. A power loss keeps or drops each unflushed sector
/// independently, so writes are torn and reordered.
/// </summary>
internal sealed class Medium
{
    public const int SectorBytes = 512;
    public const int BlockBytes = ChecksumFormat.BlockBytes, BlockSectors = BlockBytes / SectorBytes;

    private readonly byte[] durable;
    private readonly byte[] cache;
    private readonly long[] lastWrite;

    /// <summary>Sectors that the next flush writes. A failed flush marks them clean.</summary>
    private readonly bool[] dirty;

    /// <summary>Sectors that return EIO until they are overwritten.</summary>
    private readonly HashSet<int> unreadable = [];

    /// <summary>Original content of the silently corrupted sectors.</summary>
    private readonly Dictionary<int, byte[]> rotten = [];

    private readonly List<LoggedWrite> log = [];

    /// <summary>The page cache with the log over it. Null if it must be computed again.</summary>
    private byte[]? overlaid;

    public Medium(long lengthBytes, long maxBytes)
    {
        LengthBytes = lengthBytes;
        durable = new byte[maxBytes];
        cache = new byte[maxBytes];
        dirty = new bool[maxBytes / SectorBytes];
        lastWrite = new long[dirty.Length];
    }

    private Medium(Medium other)
    {
        LengthBytes = other.LengthBytes;
        durable = (byte[])other.durable.Clone();
        cache = (byte[])other.durable.Clone();
        dirty = new bool[other.dirty.Length];
        lastWrite = new long[dirty.Length];
        Generations = [.. other.Generations];
        Checksums = other.Checksums?.Copy();
        other.Damage.Suspects.Keys.ToList().ForEach(block => Damage.Suspects[block] = null);
    }

    /// <summary>The file of its checksums.</summary>
    public Medium? Checksums { get; set; }

    public Damage Damage { get; } = new();

    public int Blocks => (int)(LengthBytes / BlockBytes);

    /// <summary>The blocks that verifies have saved. Each write is durable at once.</summary>
    public MemoryStream SavedBlocks { get; } = new();

    /// <summary>The files of its snapshots.</summary>
    public SortedDictionary<string, Medium> Layers { get; } = new(StringComparer.Ordinal);

    /// <summary>The writes that wait for the flush of a layer. The checks see them as if they were in the page cache.</summary>
    public IReadOnlyList<LoggedWrite> Log => log;

    /// <summary>Called with each sector before it is written.</summary>
    public Action<int, ReadOnlySpan<byte>>? BeforeWrite { get; set; }

    /// <summary>The true ancestry of this content, tracked independently of the product.</summary>
    public HashSet<GenerationId> Generations { get; } = [];

    public long LengthBytes { get; set; }

    public int Sectors => (int)(LengthBytes / SectorBytes);

    /// <summary>Number of sector writes so far.</summary>
    public long Writes { get; private set; }

    /// <summary>A flush has failed since the page cache was last dropped.</summary>
    public bool HasFailedFlush { get; private set; }

    public bool HasInterruptedFlush { get; set; }

    /// <summary>The next flush of unflushed sectors fails.</summary>
    public bool FailsNextFlush { get; set; }

    /// <summary>The machine's cache life at the last open.</summary>
    public string? CacheMark { get; set; }

    /// <summary>Continues with zeroes up to the largest size, so that disks of different sizes can be compared.</summary>
    public ReadOnlySpan<byte> Content => Visible;

    /// <summary>The content in the page cache.</summary>
    public ReadOnlySpan<byte> Sector(int sector) => Sector(Visible, sector);

    /// <summary>Without the log.</summary>
    public ReadOnlySpan<byte> Cache => cache;

    public ReadOnlySpan<byte> CachedSector(int sector) => Sector(cache, sector);

    public static IEnumerable<int> SectorsOf(int block) => Enumerable.Range(block * BlockSectors, BlockSectors);

    public ReadOnlySpan<byte> Block(int block) => Visible.AsSpan(block * BlockBytes, BlockBytes);

    public bool IsStable(int block) => SectorsOf(block).All(sector => !dirty[sector] && Sector(sector).SequenceEqual(StableSector(sector)));

    /// <summary>The blocks with content that only the page cache has, and that no flush will write.</summary>
    public int[] DiscardedBlocks() =>
        [.. Enumerable.Range(0, Sectors).Where(s => !dirty[s] && !CachedSector(s).SequenceEqual(StableSector(s)))
            .Select(s => s / BlockSectors)];

    /// <summary>The block should have this content. The product still reads what it has read so far.</summary>
    public void Outdate(int block, ReadOnlySpan<byte> right)
    {
        byte[] present = new byte[BlockBytes];
        Read((long)block * BlockBytes, present);
        foreach (int sector in SectorsOf(block))
        {
            Damage.Add(sector, Sector(present, sector % BlockSectors));
        }

        right.CopyTo(cache.AsSpan(block * BlockBytes));
        right.CopyTo(durable.AsSpan(block * BlockBytes));
        overlaid = null;
    }

    public void Defer(LoggedWrite write)
    {
        log.Add(write);
        lastWrite.AsSpan((int)(write.OffsetBytes / SectorBytes), (write.Record.Length - write.DataAt) / SectorBytes).Fill(++Writes);
        overlaid = null;
    }

    public void ClearLog() => log.Clear();

    /// <summary>The content on stable storage.</summary>
    public ReadOnlySpan<byte> StableSector(int sector) => Sector(durable, sector);

    public void MakeUnreadable(int sector) => unreadable.Add(sector);

    public IReadOnlyCollection<int> Rotten => rotten.Keys;

    /// <summary>Corrupts a sector silently. Returns false if the page cache has newer content.</summary>
    public bool TryRot(int sector, Dice dice)
    {
        if (dirty[sector] || rotten.ContainsKey(sector) || !Sector(cache, sector).SequenceEqual(Sector(durable, sector)))
        {
            return false;
        }

        rotten[sector] = Sector(cache, sector).ToArray();
        Sector(cache, sector)[dice.Below(SectorBytes)] ^= (byte)(1 << dice.Below(8));
        Sector(cache, sector).CopyTo(Sector(durable, sector));
        return true;
    }

    /// <summary>Undoes the corruption in this range.</summary>
    public void Heal(long offsetBytes, long length)
    {
        foreach (int sector in rotten.Keys.Where(s => (s + 1L) * SectorBytes > offsetBytes && (long)s * SectorBytes < offsetBytes + length)
            .ToArray())
        {
            rotten.Remove(sector, out byte[]? good);
            good.CopyTo(Sector(cache, sector));
            good.CopyTo(Sector(durable, sector));
        }
    }

    /// <summary>Makes all sectors readable again.</summary>
    public void Recover() => unreadable.Clear();

    public bool IsReadable(long offsetBytes, int length)
    {
        for (int sector =
            (int)(offsetBytes / SectorBytes); unreadable.Count > 0 && sector <= (offsetBytes + length - 1) / SectorBytes; sector++)
        {
            if (unreadable.Contains(sector))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>A hole may not be durable yet. Zeroes whose writeback has failed, and unreadable sectors, are data.</summary>
    public bool IsHole(long offsetBytes, int length) =>
        Checksums is not null && Damage.IsVisible((int)(offsetBytes / BlockBytes)) ? ReadsZeroes(offsetBytes, length)
        : !cache.AsSpan((int)offsetBytes, length).ContainsAnyExcept((byte)0) && IsReadable(offsetBytes, length)
        && Enumerable.Range((int)(offsetBytes / SectorBytes), length / SectorBytes)
            .All(sector => dirty[sector] || !StableSector(sector).ContainsAnyExcept((byte)0));

    public bool ReadsZeroes(long offsetBytes, int length)
    {
        Span<byte> content = cache.AsSpan((int)offsetBytes, length);
        content = Damage.IsEmpty ? content : content.ToArray();
        Damage.Apply(offsetBytes, content);
        return !content.ContainsAnyExcept((byte)0);
    }

    public void Read(long offsetBytes, Span<byte> destination)
    {
        cache.AsSpan((int)offsetBytes, destination.Length).CopyTo(destination);
        Damage.Apply(offsetBytes, destination);
    }

    public void Write(long offsetBytes, ReadOnlySpan<byte> source)
    {
        for (int at = 0; BeforeWrite is not null && at < source.Length; at += SectorBytes)
        {
            BeforeWrite((int)((offsetBytes + at) / SectorBytes), source.Slice(at, SectorBytes));
        }

        overlaid = null;
        source.CopyTo(cache.AsSpan((int)offsetBytes));
        int last = (int)((offsetBytes + source.Length - 1) / SectorBytes);
        for (int sector = (int)(offsetBytes / SectorBytes); sector <= last; sector++)
        {
            dirty[sector] = true;
            lastWrite[sector] = ++Writes;
            unreadable.Remove(sector);
            Damage.Overwrite(sector);
            if (rotten.Remove(sector, out byte[]? good))
            {
                // The drive remaps the sector.
                good.CopyTo(Sector(durable, sector));
            }
        }
    }

    public int[] DirtySectors()
    {
        int[] sectors = new int[dirty.AsSpan().Count(true)];
        for (int i = 0, at = -1; i < sectors.Length; i++)
        {
            sectors[i] = at = Array.IndexOf(dirty, true, at + 1);
        }

        return sectors;
    }

    /// <param name="writes">An earlier value of <see cref="Writes"/>.</param>
    public bool IsWrittenSince(int sector, long writes) => lastWrite[sector] > writes;

    public void MakeDurable(IReadOnlyList<int> sectors)
    {
        foreach (int sector in sectors)
        {
            Sector(cache, sector).CopyTo(Sector(durable, sector));
            Damage.MakeDurable(sector);
            dirty[sector] = false;
        }
    }

    /// <summary>Marks sectors clean without writing them, as Linux does after a failed writeback.</summary>
    public void MarkClean(IReadOnlyList<int> sectors)
    {
        HasFailedFlush = true;
        foreach (int sector in sectors)
        {
            dirty[sector] = false;
        }
    }

    /// <summary>The disk discards the unflushed sectors. No process gets the error.</summary>
    public void InterruptFailingFlush()
    {
        Array.Clear(dirty);
        HasInterruptedFlush = true;
        Checksums?.InterruptFailingFlush();
    }

    /// <summary>Evicts the clean pages. Returns true if a sector loses content, because its writeback had failed.</summary>
    public bool DropCache()
    {
        bool hasLost = false;
        for (int sector = 0; sector < dirty.Length; sector++)
        {
            if (!dirty[sector] && (!CachedSector(sector).SequenceEqual(StableSector(sector)) || Damage.IsOverwritten(sector)))
            {
                Damage.Revert(sector);
                StableSector(sector).CopyTo(Sector(cache, sector));
                hasLost = true;
            }
        }

        (HasFailedFlush, overlaid) = (false, null);
        return hasLost;
    }

    /// <returns>Number of sectors that lost their newest content.</returns>
    public int LosePower(Dice dice)
    {
        int lost = log.Count;
        log.Clear();
        Checksums?.LosePower(dice);
        foreach (Medium layer in Layers.Values)
        {
            layer.LosePower(dice);
        }

        for (int sector = 0; sector < dirty.Length; sector++)
        {
            Span<byte> newest = Sector(cache, sector);
            Span<byte> stable = Sector(durable, sector);
            if (newest.SequenceEqual(stable) && !Damage.IsOverwritten(sector))
            {
                continue;
            }

            // The kernel may have written back any dirty sector. A sector whose writeback failed is always lost.
            if (dirty[sector] && dice.Chance(0.5))
            {
                newest.CopyTo(stable);
                Damage.MakeDurable(sector);
            }
            else
            {
                stable.CopyTo(newest);
                Damage.Revert(sector);
                lost++;
            }

            dirty[sector] = false;
        }

        Array.Clear(dirty);
        (HasFailedFlush, HasInterruptedFlush) = (false, false);
        return lost;
    }

    /// <summary>Copies the durable content, as an offline backup does.</summary>
    public Medium Copy()
    {
        Heal(0, LengthBytes);
        return new(this);
    }

    private byte[] Visible => log.Count == 0 ? cache : overlaid ??= Overlay();

    private byte[] Overlay()
    {
        byte[] content = (byte[])cache.Clone();
        log.ForEach(write => write.Record.AsSpan(write.DataAt).CopyTo(content.AsSpan((int)write.OffsetBytes)));
        return content;
    }

    private static Span<byte> Sector(byte[] of, int sector) => of.AsSpan(sector * SectorBytes, SectorBytes);
}

internal sealed record LoggedWrite(long OffsetBytes, byte[] Record, int DataAt);
