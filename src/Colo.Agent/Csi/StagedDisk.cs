using Colo.Blocks;

namespace Colo.Agent.Csi;

/// <summary>
/// The front as its loop device sees it. If a write fails during the stage, all later writes fail too, as after a power loss. Otherwise
/// e2fsck would empty a journal that it could not replay: a full pool rejects writes into holes, but still accepts overwrites. The same
/// applies while ext4 grows.
/// </summary>
internal sealed class StagedDisk(StagedVolume volume) : ForwardingBlockDevice(volume.Front)
{
    /// <summary>The stored size. So the next agent never resumes a device with a smaller front.</summary>
    public override long LengthBytes => volume.State.Front.LengthBytes;

    /// <summary>After a read error, e2fsck writes a superblock with a wrong checksum. Other programs tolerate such an error.</summary>
    public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
        volume.State.Change == Ext4Change.Repair
            ? Watch(base.ReadAsync(offsetBytes, destination))
            : base.ReadAsync(offsetBytes, destination);

    public override ValueTask<BlockStatus> WriteAsync(
        long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        volume.State.DiskError is { } error ? new(error) : Watch(base.WriteAsync(offsetBytes, source, flags));

    public override ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        volume.State.DiskError is { } error ? new(error) : Watch(base.WriteZeroesAsync(range, flags));

    public override ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        volume.State.DiskError is { } error ? new(error) : Watch(base.DiscardAsync(range, flags));

    public override ValueTask<BlockStatus> FlushAsync() => volume.State.DiskError is { } error ? new(error) : Watch(base.FlushAsync());

    private ValueTask<BlockStatus> Watch(ValueTask<BlockStatus> request) => volume.StopsOnError ? StopOnErrorAsync(request) : request;

    private async ValueTask<BlockStatus> StopOnErrorAsync(ValueTask<BlockStatus> request)
    {
        BlockStatus status = await request;
        if (status is not (BlockStatus.Ok or BlockStatus.NotSupported))
        {
            await volume.StopWritesAsync(status);
        }

        return status;
    }
}
