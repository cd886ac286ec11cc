using System.Buffers.Binary;
using System.Text.Json;
using Colo.Blocks;
using Colo.Nbd.Client;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// Presents a secondary's lineage as a small disk, so that agents need no protocol besides NBD. A read returns the report. A write at
/// offset 0 is the primary's announcement, and is acknowledged when it is durable.
/// </summary>
/// <remarks>
/// The layout, little-endian: the length of the JSON, 1 if there is a bitmap, the JSON. The bitmap starts at 64 KiB and is read in
/// multiples of 8 bytes. The 8 bytes before it are the number of the last checkpoint. A read at offset 0 takes the snapshot that later
/// reads continue with. A write at offset 4096 adds to the history of the guests. Block status reports the parts of the bitmap
/// without marks as zeroes. The journal follows at the next multiple of 4096: the number of its ranges or -1, and the offset and length of
/// each, with 8 bytes for every number.
/// </remarks>
internal sealed class LineageExport(SecondaryReplica replica, long diskBytes, Action<string> refused) : IBlockDevice
{
    private const int HeaderBytes = 8;
    private const int TextBytes = 64 << 10;
    private const int MapReadBytes = 1 << 20;
    private const int GrainBytes = 4096;
    private const long DiskBytesPerMapByte = 8 * GrainBytes;

    /// <summary>Block status describes the bitmap in steps of this size, which stand for 2 GiB of the disk.</summary>
    private const int MapStepBytes = 64 << 10;

    private const int SequenceAt = TextBytes - sizeof(long);
    private const int GuestsAt = GrainBytes;
    private const int RangeBytes = 2 * sizeof(long);
    private const int JournalBytes = sizeof(long) + (LineageReport.MaxJournalRanges * RangeBytes);

    private readonly SemaphoreSlim gate = new(1);
    private byte[] snapshotText = new byte[TextBytes];
    private DirtyBitmap? snapshotMap;
    private byte[] snapshotJournal = ComposeJournal(null);

    public long LengthBytes => JournalAt(diskBytes) + Padded(JournalBytes);

    public DeviceCapabilities Capabilities { get; } = new();

    public static string NameOf(string export) => export + "/lineage";

    /// <summary>Runs on the primary. Reads the report from the secondary's export.</summary>
    /// <exception cref="ReplicationException">The read failed, or the report is invalid.</exception>
    public static async Task<LineageReport> ReadReportAsync(IBlockDevice device, long diskBytes)
    {
        byte[] text = new byte[TextBytes];
        Require(await device.ReadAsync(0, text.AsMemory()), "reading the secondary's lineage");
        try
        {
            LineageReport report = LineageJson.ReadReport(TextOf(text), diskBytes) with
            {
                CheckpointSequence = BinaryPrimitives.ReadInt64LittleEndian(text.AsSpan(SequenceAt)),
            };
            return report with
            {
                Dirty = BinaryPrimitives.ReadInt32LittleEndian(text.AsSpan(4)) == 0 ? null : await ReadMapAsync(device, diskBytes),
                Journal = await ReadJournalAsync(device, diskBytes),
            };
        }
        catch (JsonException e)
        {
            throw new ReplicationException(ReplicationFault.Failed, $"the secondary sent an invalid lineage: {e.Message}", inner: e);
        }
    }

    public static async Task AnnounceAsync(IBlockDevice device, LineageAnnouncement announcement) =>
        Require(await device.WriteAsync(0, Message(LineageJson.Write(announcement))), "the announcement to the secondary");

    public static async Task AddGuestsAsync(IBlockDevice device, GuestHistory guests) =>
        Require(await device.WriteAsync(GuestsAt, Message(LineageJson.Write(guests))), "storing the guests on the secondary");

    public async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        BlockStatus status = this.CheckRead(offsetBytes, destination.Length);
        if (status != BlockStatus.Ok)
        {
            return status;
        }

        int textLength = (int)Math.Clamp(TextBytes - offsetBytes, 0, destination.Length);
        if (textLength < destination.Length && (offsetBytes % sizeof(long) != 0 || destination.Length % sizeof(long) != 0))
        {
            return BlockStatus.InvalidArgument;
        }

        await gate.WaitAsync();
        try
        {
            if (offsetBytes == 0)
            {
                LineageReport? report = replica.ReportLineage();
                (snapshotText, snapshotMap, snapshotJournal) = (Compose(report), report?.Dirty, ComposeJournal(report?.Journal));
            }

            if (textLength > 0)
            {
                snapshotText.AsSpan((int)offsetBytes, textLength).CopyTo(destination.Span);
            }

            CopyMap(offsetBytes + textLength - TextBytes, destination.Span[textLength..]);
            CopyJournal(offsetBytes - JournalAt(diskBytes), destination.Span);
            return BlockStatus.Ok;
        }
        finally
        {
            gate.Release();
        }
    }

    public async ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        if (offsetBytes is not (0 or GuestsAt) || source.Length is < HeaderBytes or > TextBytes)
        {
            return BlockStatus.InvalidArgument;
        }

        try
        {
            await (offsetBytes == GuestsAt
                ? replica.AddGuestsAsync(LineageJson.ReadGuests(TextOf(source.Span)))
                : replica.AnnounceAsync(LineageJson.ReadAnnouncement(TextOf(source.Span))));
            return BlockStatus.Ok;
        }
        catch (Exception e) when (e is JsonException or ReplicationException or IOException)
        {
            refused(e.Message);
            return BlockStatus.IoError;
        }
    }

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        new(BlockStatus.NotSupported);

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) => new(BlockStatus.NotSupported);

    public ValueTask<BlockStatus> FlushAsync() => new(BlockStatus.Ok);

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        BlockStatus status = this.CheckRead(range.Offset, range.Length);
        if (status == BlockStatus.Ok)
        {
            bool isInMap = range.Offset >= TextBytes && range.End <= JournalAt(diskBytes);
            extents.Add(isInMap && snapshotMap is { } map ? FirstExtentOf(map, range) : new(range, ExtentKind.Data));
        }

        return new(status);
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private static async Task<DirtyBitmap> ReadMapAsync(IBlockDevice device, long diskBytes)
    {
        DirtyBitmap dirty = new(diskBytes, GrainBytes);
        byte[] bits = new byte[Math.Min(MapReadBytes, dirty.StoredBytes)];
        for (long at = 0, length; at < dirty.StoredBytes; at += length)
        {
            length = dirty.StoredBytes - at;
            List<BlockExtent> extents = [];
            if (length > MapStepBytes && await device.GetExtentsAsync(new(TextBytes + at, length), extents, 1) == BlockStatus.Ok
                && extents is [{ Range.Length: >= MapStepBytes } first])
            {
                length = Math.Min(length, first.Range.Length / MapStepBytes * MapStepBytes);
                if (first.Kind.HasFlag(ExtentKind.Zero))
                {
                    continue;
                }
            }

            length = Math.Min(length, bits.Length);
            Require(await device.ReadAsync(TextBytes + at, bits.AsMemory(0, (int)length)), "reading the secondary's map");
            dirty.UnionWith(at, bits.AsSpan(0, (int)length));
        }

        return dirty;
    }

    private static async Task<IReadOnlyList<BlockRange>?> ReadJournalAsync(IBlockDevice device, long diskBytes)
    {
        byte[] bytes = new byte[sizeof(long)];
        Require(await device.ReadAsync(JournalAt(diskBytes), bytes), "reading the secondary's journal");
        if (NumberAt(0) is not (>= 0 and <= LineageReport.MaxJournalRanges and long count))
        {
            return null;
        }

        bytes = new byte[count * RangeBytes];
        Require(await device.ReadAsync(JournalAt(diskBytes) + sizeof(long), bytes), "reading the secondary's journal");
        return [.. Enumerable.Range(0, (int)count).Select(i => RangeOf(NumberAt(2 * i), NumberAt((2 * i) + 1)))];

        long NumberAt(int index) => BinaryPrimitives.ReadInt64LittleEndian(bytes.AsSpan(index * sizeof(long)));

        BlockRange RangeOf(long offset, long length) => offset >= 0 && length > 0 && length <= diskBytes - offset
            ? new(offset, length)
            : throw new JsonException($"its journal has {length} bytes at offset {offset}");
    }

    private static byte[] ComposeJournal(IReadOnlyList<BlockRange>? ranges)
    {
        long[] numbers = [ranges?.Count ?? -1, .. (ranges ?? []).SelectMany(range => (long[])[range.Offset, range.Length])];
        byte[] bytes = new byte[numbers.Length * sizeof(long)];
        for (int i = 0; i < numbers.Length; i++)
        {
            BinaryPrimitives.WriteInt64LittleEndian(bytes.AsSpan(i * sizeof(long)), numbers[i]);
        }

        return bytes;
    }

    private void CopyJournal(long storedOffset, Span<byte> destination)
    {
        (long from, long to) = (Math.Max(storedOffset, 0), Math.Min(storedOffset + destination.Length, snapshotJournal.Length));
        if (from < to)
        {
            snapshotJournal.AsSpan((int)from..(int)to).CopyTo(destination[(int)(from - storedOffset)..]);
        }
    }

    private static long JournalAt(long diskBytes) => TextBytes + Padded(DirtyBitmap.StoredBytesFor(diskBytes, GrainBytes));

    private static BlockExtent FirstExtentOf(DirtyBitmap map, BlockRange range)
    {
        long clear = ClearBytesAt(range.Offset);
        long length = clear > 0 ? clear : MapStepBytes;
        while (clear == 0 && length < MapReadBytes && ClearBytesAt(range.Offset + length) == 0)
        {
            length += MapStepBytes;
        }

        return new(new(range.Offset, Math.Min(length, range.Length)), clear > 0 ? ExtentKind.Zero : ExtentKind.Data);

        long ClearBytesAt(long offset) => map.TryFindSet((offset - TextBytes) * DiskBytesPerMapByte, out BlockRange next, GrainBytes)
            ? (TextBytes + (next.Offset / DiskBytesPerMapByte) - offset) / MapStepBytes * MapStepBytes
            : long.MaxValue;
    }

    private void CopyMap(long storedOffset, Span<byte> destination)
    {
        int length = (int)Math.Clamp((snapshotMap?.StoredBytes ?? 0) - storedOffset, 0, destination.Length);
        if (length > 0)
        {
            snapshotMap!.CopyTo(storedOffset, destination[..length]);
        }

        destination[length..].Clear();
    }

    private byte[] Compose(LineageReport? report)
    {
        byte[] json = LineageJson.Write(report ?? new(LineageRecord.Empty, Dirty: null), diskBytes);
        byte[] text = new byte[TextBytes];
        BinaryPrimitives.WriteInt32LittleEndian(text, json.Length);
        BinaryPrimitives.WriteInt32LittleEndian(text.AsSpan(4), report?.Dirty is null ? 0 : 1);
        BinaryPrimitives.WriteInt64LittleEndian(text.AsSpan(SequenceAt), report?.CheckpointSequence ?? 0);
        json.CopyTo(text, HeaderBytes);
        return text;
    }

    private static byte[] Message(byte[] json)
    {
        byte[] text = new byte[Padded(HeaderBytes + json.Length)];
        BinaryPrimitives.WriteInt32LittleEndian(text, json.Length);
        json.CopyTo(text, HeaderBytes);
        return text;
    }

    private static ReadOnlySpan<byte> TextOf(ReadOnlySpan<byte> text)
    {
        int length = BinaryPrimitives.ReadInt32LittleEndian(text);
        return length >= 0 && length <= text.Length - HeaderBytes
            ? text.Slice(HeaderBytes, length)
            : throw new JsonException($"invalid length {length}");
    }

    private static long Padded(long bytes) => (bytes + GrainBytes - 1) / GrainBytes * GrainBytes;

    private static void Require(BlockStatus status, string what)
    {
        if (status != BlockStatus.Ok)
        {
            throw new ReplicationException(ReplicationFault.Failed, $"{what} failed with {status}. See the secondary's log");
        }
    }
}
