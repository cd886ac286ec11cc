using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;

namespace Colo.Fronts;

/// <summary>
/// The export UID/trigger: an empty qcow image of version 1, in memory. QEMU's replication driver empties it in each checkpoint, while both
/// VMs stand still, and waits for the answer. That rewrites the L1 table, so a write to the table is the request for a checkpoint.
/// </summary>
internal sealed class TriggerDevice(Follower follower) : IClientDevice
{
    private readonly byte[] image = TriggerImage.Create();

    public long LengthBytes => TriggerImage.Bytes;

    public DeviceCapabilities Capabilities { get; } = new();

    private BlockStatus Health => follower.State == FollowerState.Ended ? BlockStatus.IoError : BlockStatus.Ok;

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        image.AsSpan((int)offsetBytes, destination.Length).CopyTo(destination.Span);
        return new(Health);
    }

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        source.Span.CopyTo(image.AsSpan((int)offsetBytes));
        return WrittenAsync(new(offsetBytes, source.Length));
    }

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        image.AsSpan((int)range.Offset, (int)range.Length).Clear();
        return WrittenAsync(range);
    }

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) => new(Health);

    public ValueTask<BlockStatus> FlushAsync() => new(Health);

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        extents.Add(new(range, ExtentKind.Data));
        return new(Health);
    }

    public void End() => follower.Leave("the connection of its trigger has ended");

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private async ValueTask<BlockStatus> WrittenAsync(BlockRange range) =>
        range.Offset > TriggerImage.TableOffset || range.End <= TriggerImage.TableOffset ? Health
        : await follower.TriggerAsync() ? BlockStatus.Ok
        : BlockStatus.IoError;
}
