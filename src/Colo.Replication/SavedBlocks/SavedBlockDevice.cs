using Colo.Blocks;
using static Colo.Replication.SavedBlock;

namespace Colo.Replication;

/// <summary>
/// The device through which a primary reaches the <see cref="SavedBlocks"/> of a peer. A write of records at offset 0 adds them. A read
/// returns the records in their order, and zeroes after the last. A write of <see cref="ClearBytes"/> deletes all.
/// </summary>
/// <remarks>Agents of two versions may use it together. Another layout needs another ID.</remarks>
/// <param name="isAllowed">Requests fail when it returns false.</param>
internal sealed class SavedBlockDevice(SavedBlocks saved, Func<bool> isAllowed) : ComputedDevice
{
    /// <summary>It is opened like the check of a snapshot with this ID. Version 0.1 answers that it lacks that snapshot.</summary>
    public const string Id = "saved-blocks";

    private const int RecordsPerRequest = 64;
    private const int ClearBytes = 8;

    private List<SavedBlock>? listed;

    public override long LengthBytes => (long)SavedBlocks.MaxBlocks * RecordBytes;

    public override DeviceCapabilities Capabilities { get; } = new(IsReadOnly: false, CanDiscard: false, CanZeroFast: false);

    public static async Task<BlockStatus> AddToAsync(IBlockDevice peer, IEnumerable<SavedBlock> blocks)
    {
        foreach (SavedBlock[] batch in blocks.Chunk(RecordsPerRequest))
        {
            if (await peer.WriteAsync(0, SavedBlocks.Join(batch)) is not BlockStatus.Ok and var failure)
            {
                return failure;
            }
        }

        return BlockStatus.Ok;
    }

    public static async Task<List<SavedBlock>> ReadFromAsync(IBlockDevice peer)
    {
        List<SavedBlock> all = [];
        byte[] batch = new byte[RecordsPerRequest * RecordBytes];
        for (int first = 0; first == all.Count && first < SavedBlocks.MaxBlocks; first += RecordsPerRequest)
        {
            (await peer.ReadAsync((long)first * RecordBytes, batch)).Require("a read of the secondary's saved blocks");
            all.AddRange(batch.Chunk(RecordBytes).Select(record => Parse(record)).OfType<SavedBlock>());
        }

        return all;
    }

    public static Task<BlockStatus> ClearAsync(IBlockDevice peer) => peer.WriteAsync(0, new byte[ClearBytes]).AsTask();

    public override async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        if (this.CheckRead(offsetBytes, destination.Length) != BlockStatus.Ok || offsetBytes % RecordBytes != 0
            || !IsBatch(destination.Length))
        {
            return BlockStatus.InvalidArgument;
        }

        try
        {
            listed ??= await saved.ReadAllAsync();
        }
        catch (IOException)
        {
            return BlockStatus.IoError;
        }

        destination.Span.Clear();
        SavedBlocks.Join([.. listed.Skip((int)(offsetBytes / RecordBytes)).Take(destination.Length / RecordBytes)]).CopyTo(destination);
        return isAllowed() ? BlockStatus.Ok : BlockStatus.Shutdown;
    }

    public override async ValueTask<BlockStatus> WriteAsync(
        long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        !isAllowed() ? BlockStatus.Shutdown
        : offsetBytes != 0 ? BlockStatus.InvalidArgument
        : source.Length == ClearBytes ? await saved.ClearAsync()
        : TryParse(source) is { } blocks ? await saved.AddAsync(blocks)
        : BlockStatus.InvalidArgument;

    private static bool IsBatch(int lengthBytes) => lengthBytes % RecordBytes == 0 && lengthBytes <= RecordsPerRequest * RecordBytes;

    private static SavedBlock[]? TryParse(ReadOnlyMemory<byte> records)
    {
        try
        {
            SavedBlock[] blocks = !IsBatch(records.Length) ? []
                : [.. records.ToArray().Chunk(RecordBytes).Select(record => Parse(record)).OfType<SavedBlock>()];
            return blocks.Length * RecordBytes == records.Length ? blocks : null;
        }
        catch (IOException)
        {
            return null;
        }
    }
}
