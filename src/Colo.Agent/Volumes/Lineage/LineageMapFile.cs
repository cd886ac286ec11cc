using System.Buffers.Binary;
using System.Text;
using Colo.Blocks;
using Colo.Linux;

namespace Colo.Agent.Volumes;

/// <summary>
/// The file lineage.map: the activity log and the bitmap of changed grains. The file is rejected if its header or both log slots are
/// damaged. A damaged or unwritten sector of the bitmap counts as all changed.
/// </summary>
/// <remarks>
/// The layout, little-endian:
/// <code>
/// 0            header: magic "COLOLMAP", version, disk size, CRC-32C
/// 32           CRC-32C of the volume's UID, or 0 until the file is claimed
/// 36           the same for the identity of disk.raw
/// 512          the regions of the bitmap that are in use, see MapRegions
/// 4096, 12288  the activity log, see ActivitySlot
/// 20480        bitmap, see MapSector
/// </code>
/// The slots are written alternately. The valid one with the higher sequence is current.
/// </remarks>
internal sealed class LineageMapFile : IAsyncDisposable
{
    public const int CurrentVersion = 2;

    private const ulong HeaderMagic = 0x50414d4c4f4c4f43;
    private const int SlotBytes = ActivitySlot.Bytes;
    private const int FirstSlotAt = 4096;
    private const int HeaderChecksumAt = 24;
    private const int VolumeAt = 32;
    private const int DiskAt = 36;
    private const int RegionsAt = 512;
    internal const int MapAt = FirstSlotAt + (2 * SlotBytes);
    private const int UnitBytes = MapSector.BitBytes;
    private const int SectorBytes = MapSector.Bytes;
    private const int SectorsPerTransfer = 128;

    private readonly RawFile file;
    private readonly string path;
    private readonly long diskBytes;
    private readonly long mapBytes;
    private readonly MapRegions regions;
    private Task? closing;

    private LineageMapFile(RawFile file, string path, long diskBytes)
    {
        (this.file, this.path, this.diskBytes, mapBytes) = (file, path, diskBytes, BytesOfMap(diskBytes));
        regions = new(table => Require(file.WriteBlocking(RegionsAt, table), "writing its regions"));
    }

    public long DiskBytes => diskBytes;

    public long Sequence { get; private set; }

    public BlockStatus FlushFailure => file.FlushFailure;

    public int DamagedSectors { get; private set; }

    /// <exception cref="StateFileException">The file is damaged, of a newer version, or for another disk.</exception>
    public static async Task<LineageMapFile> OpenAsync(string path, long diskBytes, RawFileOptions? options)
    {
        LineageMapFile map = new(RawFile.Open(path, options), path, diskBytes);
        try
        {
            await map.RequireValidHeaderAsync();
            await map.AllocateSlotsAsync();
            await map.LoadRegionsAsync();
            return map;
        }
        catch
        {
            await map.DisposeAsync();
            throw;
        }
    }

    /// <summary>Creates an empty file, atomically and durably. Its activity log continues after the given sequence number.</summary>
    public static Task<LineageMapFile> CreateAsync(string path, long diskBytes, long sequence, RawFileOptions? options) =>
        CreateAsync(path, diskBytes, sequence, [], options, replaced: null);

    /// <summary>
    /// Appends clean sectors, and then changes the size in the header. It can be repeated after a crash. A file without a valid header for
    /// a smaller disk is left to <see cref="OpenAsync"/>.
    /// </summary>
    public static async Task GrowAsync(string path, long diskBytes, RawFileOptions? options)
    {
        await using LineageMapFile map = new(RawFile.Open(path, options), path, diskBytes);
        byte[] header = await map.ReadHeaderAsync();
        long formerBytes = BinaryPrimitives.ReadInt64LittleEndian(header.AsSpan(16));
        if (formerBytes > 0 && formerBytes < diskBytes && header.AsSpan().SequenceEqual(Header(formerBytes)))
        {
            map.Require(map.file.SetLength(LengthFor(diskBytes)), "growing");
            await map.LoadRegionsAsync();
            await map.InitializeAsync(MapSector.CountOf(BytesOfMap(formerBytes)) * UnitBytes, isSet: false);
            await map.SyncAsync();
            map.Require(await map.file.WriteAsync(0, Header(diskBytes)), "writing its header");
        }

        // A killed process may have written the header without this sync.
        await map.SyncAsync();
    }

    /// <summary>
    /// Replaces this file with a new one in which every grain is marked, and opens that. This object fails all calls from the rename on,
    /// also if a later step fails.
    /// </summary>
    public async Task<LineageMapFile> ReplaceAsync(IReadOnlyList<int> extents, RawFileOptions? options)
    {
        // Without the options, because an open deletes the note of a failed flush. The note must stay until the rename is durable.
        LineageMapFile made = await CreateAsync(path, diskBytes, Sequence, extents, options: null, replaced: this);
        await made.DisposeAsync();
        LineageMapFile opened =
            await OpenAsync(path, diskBytes, options?.FlushNote is { } note ? options with { FlushNote = new(note.Path) } : options);
        opened.Sequence = made.Sequence;
        return opened;
    }

    /// <summary>Rejects the map of another volume or replica, which would make a resync copy the wrong blocks.</summary>
    public async Task ClaimAsync(string uid, string diskIdentity)
    {
        await ClaimAsync(VolumeAt, uid, "volume");
        await (diskIdentity.Length > 0 ? ClaimAsync(DiskAt, diskIdentity, "replica") : Task.CompletedTask);
    }

    public async Task<IReadOnlyList<int>> ReadActivityAsync()
    {
        byte[] slots = new byte[2 * SlotBytes];
        Require(await file.ReadAsync(FirstSlotAt, slots.AsMemory()), "reading the activity log");
        ActivitySlot newest = ActivitySlot.NewestOf(slots, diskBytes)
            ?? throw new StateFileException(StateFileError.Torn, path, "both slots of the activity log are damaged");
        Sequence = newest.Sequence;
        return newest.Extents ?? throw new StateFileException(StateFileError.Torn, path, "the activity log is of a larger disk");
    }

    public async Task WriteActivityAsync(IReadOnlyList<int> extents)
    {
        long next = Sequence + 1;
        byte[] slot = ExtentBitmap.IfTooManyToList(extents, diskBytes) is { } bitmap
            ? ActivitySlot.Write(next, bitmap)
            : ActivitySlot.Write(next, [.. ExtentBitmap.ToListed(extents, diskBytes)]);
        long slotAt = FirstSlotAt + (next % 2 * SlotBytes);
        Require(await file.WriteAsync(slotAt, slot, RequestFlags.ForceUnitAccess), "writing the activity log");

        // Advance only after success. A failed write is retried in the same slot, so the other slot stays valid.
        Sequence = next;
    }

    public async Task ReadMapAsync(long offsetBytes, Memory<byte> destination)
    {
        RequireUnits(offsetBytes, destination.Length);
        long first = offsetBytes / UnitBytes;
        byte[] sectors = new byte[MapSector.CountOf(destination.Length) * SectorBytes];
        Require(await file.ReadAsync(MapAt + (first * SectorBytes), sectors.AsMemory()), "reading the map");
        for (int at = 0, i = 0; at < destination.Length; at += UnitBytes, i++)
        {
            Span<byte> bits = destination.Span.Slice(at, Math.Min(UnitBytes, destination.Length - at));
            Span<byte> sector = sectors.AsSpan(i * SectorBytes, SectorBytes);
            if (!regions.IsUsed(offsetBytes + at))
            {
                bits.Clear();
            }
            else if (!MapSector.TryRead(sector, first + i, bits) && !(sector.IsAllZero() && offsetBytes + at < WholeRegionsEnd))
            {
                DamagedSectors++;
            }
        }
    }

    public (long LengthBytes, bool IsSet) FindUniform(long offsetBytes)
    {
        if (offsetBytes >= WholeRegionsEnd)
        {
            return default;
        }

        BlockRange run = regions.FirstRun(BlockRange.FromTo(offsetBytes, WholeRegionsEnd));
        return regions.IsUsed(offsetBytes) ? (UnwrittenBytes(run), true) : (run.Length, false);
    }

    public void WriteMap(long offsetBytes, ReadOnlySpan<byte> source)
    {
        RequireUnits(offsetBytes, source.Length);
        UseRegionsOf(new(offsetBytes, source.Length));
        WriteSectors(offsetBytes, source);
    }

    /// <summary>Whole regions are cleared in the table alone. To set them, it rewrites only sectors that were ever written.</summary>
    public void FillMap(BlockRange units, bool isSet)
    {
        RequireUnits(units.Offset, units.Length);
        BlockRange whole = MapRegions.Inside(units);
        for (long at = whole.Offset; isSet && at < whole.End;)
        {
            at += UnwrittenBytes(BlockRange.FromTo(at, whole.End));
            BlockRange written = new(at, Math.Min(SectorsPerTransfer * UnitBytes, whole.End - at));
            FillSectors(written, isSet: true);
            at = written.End;
        }

        regions.Set(whole, isUsed: isSet);
        foreach (BlockRange rest in new[] { BlockRange.FromTo(units.Offset, whole.Offset), BlockRange.FromTo(whole.End, units.End) })
        {
            UseRegionsOf(rest);
            FillSectors(rest, isSet);
        }
    }

    public async Task SyncAsync() => Require(await file.FlushAsync(), "syncing the map");

    public ValueTask DisposeAsync() => new(Close());

    /// <summary>New calls fail at once. The task waits for the running ones.</summary>
    private Task Close() => closing ??= file.DisposeAsync().AsTask();

    private static long BytesOfMap(long diskBytes) => DirtyBitmap.StoredBytesFor(diskBytes, grainBytes: 4096);

    private static long LengthFor(long diskBytes) => MapAt + (MapSector.CountOf(BytesOfMap(diskBytes)) * SectorBytes);

    private static byte[] Header(long diskBytes)
    {
        byte[] header = new byte[HeaderChecksumAt + sizeof(uint)];
        BinaryPrimitives.WriteUInt64LittleEndian(header, HeaderMagic);
        BinaryPrimitives.WriteInt64LittleEndian(header.AsSpan(8), CurrentVersion);
        BinaryPrimitives.WriteInt64LittleEndian(header.AsSpan(16), diskBytes);
        BinaryPrimitives.WriteUInt32LittleEndian(header.AsSpan(HeaderChecksumAt), Crc32C.Of(header.AsSpan(0, HeaderChecksumAt)));
        return header;
    }

    private async Task ClaimAsync(long offsetBytes, string owner, string kind)
    {
        byte[] found = new byte[sizeof(uint)], own = new byte[sizeof(uint)];
        BinaryPrimitives.WriteUInt32LittleEndian(own, Crc32C.Of(Encoding.UTF8.GetBytes(owner)));
        Require(await file.ReadAsync(offsetBytes, found), "reading its header");
        if (found.AsSpan().IsAllZero())
        {
            Require(await file.WriteAsync(offsetBytes, own), "writing its header");
        }
        else if (!found.AsSpan().SequenceEqual(own))
        {
            throw new StateFileException(StateFileError.Torn, path, $"belongs to another {kind}. Delete it, and everything is copied");
        }
    }

    private async Task<byte[]> ReadHeaderAsync()
    {
        byte[] header = new byte[HeaderChecksumAt + sizeof(uint)];
        if (file.LengthBytes >= MapAt)
        {
            Require(await file.ReadAsync(0, header), "reading its header");
        }

        return header;
    }

    private async Task RequireValidHeaderAsync()
    {
        byte[] header = await ReadHeaderAsync();
        if (BinaryPrimitives.ReadUInt64LittleEndian(header) != HeaderMagic
            || BinaryPrimitives.ReadUInt32LittleEndian(header.AsSpan(HeaderChecksumAt)) != Crc32C.Of(header.AsSpan(0, HeaderChecksumAt)))
        {
            throw new StateFileException(StateFileError.Torn, path, $"has no valid header ({file.LengthBytes} bytes)");
        }

        long version = BinaryPrimitives.ReadInt64LittleEndian(header.AsSpan(8));
        if (version != CurrentVersion)
        {
            throw new StateFileException(StateFileError.UnknownVersion, path, $"has version {version}. Only {CurrentVersion} is supported");
        }

        long of = BinaryPrimitives.ReadInt64LittleEndian(header.AsSpan(16));
        if (of != diskBytes || file.LengthBytes != LengthFor(diskBytes))
        {
            throw new StateFileException(
                StateFileError.Torn,
                path,
                $"is for a disk of {of} bytes and is {file.LengthBytes} bytes long. Expected {diskBytes} and {LengthFor(diskBytes)}");
        }
    }

    private static async Task<LineageMapFile> CreateAsync(
        string path, long diskBytes, long sequence, IReadOnlyList<int> extents, RawFileOptions? options, LineageMapFile? replaced)
    {
        string unfinished = path + ".new";
        File.Delete(unfinished);
        RawFile file = RawFile.Create(unfinished, LengthFor(diskBytes), options: options);
        LineageMapFile made = new(file, path, diskBytes) { Sequence = sequence };
        try
        {
            made.Require(await made.file.WriteAsync(0, Header(diskBytes)), "writing its header");
            await made.AllocateSlotsAsync();
            await made.WriteActivityAsync(extents);
            await made.InitializeAsync(fromBytes: 0, isSet: replaced is not null);
            await made.SyncAsync();
            _ = replaced?.Close();
            Directories.Rename(unfinished, path);
            return made;
        }
        catch
        {
            await made.DisposeAsync();
            File.Delete(unfinished);
            throw;
        }
    }

    /// <summary>Allocates every sector from the offset on, so that a degraded primary can mark writes in a full pool.</summary>
    private async Task InitializeAsync(long fromBytes, bool isSet)
    {
        if (fromBytes < mapBytes)
        {
            BlockRange added = BlockRange.FromTo(fromBytes, mapBytes);
            Require(await file.WriteZeroesAsync(SectorsOf(MapRegions.Inside(added))), "allocating the map");
            FillMap(added, isSet);
        }
    }

    private async Task LoadRegionsAsync()
    {
        if (WholeRegionsEnd == 0)
        {
            return;
        }

        byte[] start = new byte[MapAt];
        Require(await file.ReadAsync(0, start.AsMemory()), "reading its regions");
        regions.Load(start.AsSpan(RegionsAt, MapRegions.StoredBytes));
        if (LineageMigration.ConvertRegions(regions, ActivitySlot.NewestOf(start.AsSpan(FirstSlotAt), diskBytes)))
        {
            await SyncAsync();
        }
    }

    /// <summary>The sectors after the last whole region are always in use and written.</summary>
    private long WholeRegionsEnd => mapBytes / MapRegions.RegionBytes * MapRegions.RegionBytes;

    private static BlockRange SectorsOf(BlockRange units) =>
        new(MapAt + (units.Offset / UnitBytes * SectorBytes), MapSector.CountOf(units.Length) * SectorBytes);

    /// <summary>The length of the first units whose sectors were never written.</summary>
    private long UnwrittenBytes(BlockRange units) =>
        file.FirstExtentBlocking(SectorsOf(units)) is var first && first.Kind.HasFlag(ExtentKind.Zero)
            ? first.Range.Length / SectorBytes * UnitBytes
            : 0;

    /// <summary>Needs no sync between its writes. If only the table survives a power loss, the region has too many marks.</summary>
    private void UseRegionsOf(BlockRange units)
    {
        for (long at = units.Offset; at < units.End;)
        {
            BlockRange region = new BlockRange(at, 1).ExpandTo(MapRegions.RegionBytes, mapBytes);
            if (!regions.IsUsed(at))
            {
                FillSectors(region, isSet: false);
                regions.Set(region, isUsed: true);
            }

            at = region.End;
        }
    }

    private void FillSectors(BlockRange units, bool isSet)
    {
        byte[] filled = new byte[Math.Min(SectorsPerTransfer * UnitBytes, units.Length)];
        Array.Fill(filled, isSet ? byte.MaxValue : byte.MinValue);
        for (long at = units.Offset; at < units.End; at += filled.Length)
        {
            WriteSectors(at, filled.AsSpan(0, (int)Math.Min(filled.Length, units.End - at)));
        }
    }

    private void WriteSectors(long offsetBytes, ReadOnlySpan<byte> source)
    {
        long first = offsetBytes / UnitBytes;
        byte[] sectors = new byte[MapSector.CountOf(source.Length) * SectorBytes];
        MapSector.Write(sectors, first, source);

        // The write goes to the page cache and normally completes at once. Only a slow file system blocks here.
        Require(file.WriteBlocking(MapAt + (first * SectorBytes), sectors), "writing the map");
    }

    /// <summary>Rewrites both slots unchanged, so that later writes of the log need no free space.</summary>
    private async Task AllocateSlotsAsync()
    {
        byte[] slots = new byte[2 * SlotBytes];
        if (await file.ReadAsync(FirstSlotAt, slots.AsMemory()) == BlockStatus.Ok)
        {
            // Ignore a failure. A full pool may have space at the next start.
            await file.WriteAsync(FirstSlotAt, slots);
        }
    }

    private void RequireUnits(long offsetBytes, long lengthBytes)
    {
        if (offsetBytes % UnitBytes != 0 || (lengthBytes % UnitBytes != 0 && offsetBytes + lengthBytes != mapBytes))
        {
            throw new ArgumentException($"whole units of {UnitBytes} bytes, not {lengthBytes} at {offsetBytes}", nameof(offsetBytes));
        }
    }

    private void Require(BlockStatus status, string what)
    {
        if (status != BlockStatus.Ok)
        {
            throw new StateFileException(StateFileError.Io, path, $"{what}: {status}");
        }
    }
}
