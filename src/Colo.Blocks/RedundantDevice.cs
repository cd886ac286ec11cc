namespace Colo.Blocks;

/// <summary>
/// Read-only content that several copies hold. Each block comes from the first copy that can read it. A read fails with
/// <see cref="BlockStatus.IoError"/> only if every copy has failed so for one block. If a copy is unavailable instead, it fails with
/// <see cref="BlockStatus.Shutdown"/>.
/// </summary>
public sealed class RedundantDevice : IBlockDevice
{
    /// <summary>The unit of a disk's checksums.</summary>
    private const int BlockBytes = 4096;

    /// <summary>A failed read is split into pieces, and then into blocks. Each attempt at a bad sector may take seconds.</summary>
    private const int PieceBytes = 64 << 10;

    private readonly CancellationTokenSource closed;
    private readonly Lazy<Task<IBlockDevice?>>[] copies;

    /// <param name="first">This device owns it.</param>
    /// <param name="others">Each opens a copy when it is first needed, or returns null. The token cancels it and its requests.</param>
    /// <param name="token">Cancels the others.</param>
    public RedundantDevice(IBlockDevice first, IEnumerable<Func<CancellationToken, Task<IBlockDevice?>>> others, CancellationToken token)
    {
        closed = CancellationTokenSource.CreateLinkedTokenSource(token);
        (LengthBytes, Capabilities) = (first.LengthBytes, first.Capabilities with { IsReadOnly = true });
        copies =
        [
            new(Task.FromResult<IBlockDevice?>(first)), .. others.Select(open => new Lazy<Task<IBlockDevice?>>(() => OpenAsync(open))),
        ];
    }

    public long LengthBytes { get; }

    public DeviceCapabilities Capabilities { get; }

    /// <summary>The ranges that no copy could read in the last <see cref="ReadAsync"/>.</summary>
    public IReadOnlyList<BlockRange> LastUnreadable { get; private set; } = [];

    /// <summary>Reads all that any copy can read. The other blocks become zeroes.</summary>
    /// <param name="unreadable">Gets those blocks, in their order.</param>
    /// <returns>False if a copy is unavailable that may have a missing block.</returns>
    public async ValueTask<bool> TryReadAsync(long offsetBytes, Memory<byte> destination, List<BlockRange> unreadable)
    {
        (bool hasDamaged, bool hasUnavailable) = (false, false);
        foreach (Lazy<Task<IBlockDevice?>> copy in copies)
        {
            BlockStatus status = await copy.Value is { } device ? await device.ReadAsync(offsetBytes, destination) : BlockStatus.Shutdown;
            if (status == BlockStatus.Ok)
            {
                return true;
            }

            hasDamaged |= status == BlockStatus.IoError;
            hasUnavailable |= status != BlockStatus.IoError;
        }

        BlockRange range = new(offsetBytes, destination.Length);
        if (!hasDamaged || range.ExpandTo(BlockBytes, LengthBytes).Length <= BlockBytes)
        {
            destination.Span.Clear();
            unreadable.AddRange(hasUnavailable ? [] : [range]);
            return !hasUnavailable;
        }

        int partBytes = range.ExpandTo(PieceBytes, LengthBytes).Length > PieceBytes ? PieceBytes : BlockBytes;
        for (long at = range.Offset, end; at < range.End; at = end)
        {
            end = Math.Min(((at / partBytes) + 1) * partBytes, range.End);
            if (!await TryReadAsync(at, destination[(int)(at - offsetBytes)..(int)(end - offsetBytes)], unreadable))
            {
                return false;
            }
        }

        return true;
    }

    public async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        if (this.CheckRead(offsetBytes, destination.Length) is not BlockStatus.Ok and var refusal)
        {
            return refusal;
        }

        List<BlockRange> unreadable = [];
        bool isDecided = await TryReadAsync(offsetBytes, destination, unreadable);
        LastUnreadable = BlockRange.Join(unreadable);
        return !isDecided ? BlockStatus.Shutdown : unreadable.Count > 0 ? BlockStatus.IoError : BlockStatus.Ok;
    }

    public async ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        foreach (Lazy<Task<IBlockDevice?>> copy in copies)
        {
            List<BlockExtent> found = [];
            if (await copy.Value is { } device && await device.GetExtentsAsync(range, found, maxExtents) == BlockStatus.Ok)
            {
                found.ForEach(extents.Add);
                return BlockStatus.Ok;
            }
        }

        return BlockStatus.IoError;
    }

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        new(BlockStatus.NotPermitted);

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        new(BlockStatus.NotPermitted);

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) => new(BlockStatus.NotPermitted);

    public ValueTask<BlockStatus> FlushAsync() => new(BlockStatus.Ok);

    public async ValueTask DisposeAsync()
    {
        await (closed.IsCancellationRequested ? Task.CompletedTask : closed.CancelAsync());
        foreach (Lazy<Task<IBlockDevice?>> copy in copies)
        {
            await ((await copy.Value)?.DisposeAsync() ?? ValueTask.CompletedTask);
        }

        closed.Dispose();
    }

    private async Task<IBlockDevice?> OpenAsync(Func<CancellationToken, Task<IBlockDevice?>> open)
    {
        try
        {
            IBlockDevice? device = closed.IsCancellationRequested ? null : await open(closed.Token);
            if (device is null || device.LengthBytes == LengthBytes)
            {
                return device;
            }

            await device.DisposeAsync();
            return null;
        }
        catch (OperationCanceledException)
        {
            return null;
        }
    }
}
