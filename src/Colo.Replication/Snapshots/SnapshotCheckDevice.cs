using System.Security.Cryptography;
using Colo.Blocks;
using Colo.Contracts;
using static Colo.Replication.SnapshotCheckLayout;

namespace Colo.Replication;

/// <summary>A snapshot as a verify sees it, in the <see cref="SnapshotCheckLayout"/>.</summary>
/// <param name="held">The grains that its layer has, and its damaged ones.</param>
internal sealed class SnapshotCheckDevice(IOpenSnapshot snapshot, DirtyBitmap held, Func<bool> isAllowed) : ComputedDevice
{
    private SnapshotCheckLayout Layout => new(snapshot.LengthBytes);

    public override long LengthBytes => Layout.LengthBytes;

    public override DeviceCapabilities Capabilities { get; } = new(IsReadOnly: false, CanDiscard: false, CanZeroFast: false);

    public override async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) => Answer(
        !isAllowed() ? BlockStatus.Shutdown
        : this.CheckRead(offsetBytes, destination.Length) != BlockStatus.Ok ? BlockStatus.InvalidArgument
        : offsetBytes >= Layout.BitmapAt ? ReadBitmap(offsetBytes - Layout.BitmapAt, destination.Span)
        : offsetBytes >= Layout.ContentBytes ? await ReadChecksumsAsync(offsetBytes, destination)
        : await snapshot.ReadAsync(offsetBytes, destination));

    public override async ValueTask<BlockStatus> WriteAsync(
        long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        if (this.CheckWrite(offsetBytes, source.Length) != BlockStatus.Ok || !Layout.IsRun(new(offsetBytes, source.Length)))
        {
            return BlockStatus.InvalidArgument;
        }

        using GrainRun run = new(new(offsetBytes, source.Length));
        source.CopyTo(run.Exact(0, run.Count));
        return Answer(isAllowed() ? await snapshot.ReplaceAsync(run) : BlockStatus.Shutdown);
    }

    private BlockStatus Answer(BlockStatus status) => snapshot.Layer.Stage == SnapshotStage.Complete ? status : Removed;

    private BlockStatus ReadBitmap(long storedOffset, Span<byte> destination)
    {
        if (storedOffset % sizeof(long) != 0 || destination.Length % sizeof(long) != 0)
        {
            return BlockStatus.InvalidArgument;
        }

        held.CopyTo(storedOffset, destination);
        return BlockStatus.Ok;
    }

    private async ValueTask<BlockStatus> ReadChecksumsAsync(long offsetBytes, Memory<byte> destination)
    {
        BlockRange range = BlockRange.FromTo(Layout.ContentAt(offsetBytes), Layout.ContentAt(offsetBytes + destination.Length));
        if (!Layout.IsRun(range) || Layout.ChecksumsOf(range) != new BlockRange(offsetBytes, destination.Length))
        {
            return BlockStatus.InvalidArgument;
        }

        using GrainRun run = new(range);
        BlockStatus status = await snapshot.ReadAsync(run);

        // This thread may have to answer the guest.
        await Task.Yield();
        destination.Span.Clear();
        for (int i = 0; i < run.Count && status == BlockStatus.Ok; i++)
        {
            _ = run.IsReadable(i) ? SHA256.HashData(run.Exact(i, i + 1).Span, destination.Span[(i * ChecksumBytes)..]) : 0;
        }

        return status;
    }
}
