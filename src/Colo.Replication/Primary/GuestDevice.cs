using Colo.Blocks;

namespace Colo.Replication;

/// <summary>The primary's disk as one connection of a guest uses it.</summary>
internal sealed class GuestDevice(PrimaryReplica replica, PrimaryState serve) : GuestConnection(serve), IClientDevice
{
    public bool WritesOnAnotherThread => replica.IsSecondaryFirst;

    public long LengthBytes => replica.LengthBytes;

    public DeviceCapabilities Capabilities => replica.Capabilities;

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
        Used(destination.Length).ReadAsync(this, offsetBytes, destination);

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        Used(source.Length).WriteAsync(this, offsetBytes, source, flags);

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        replica.WriteZeroesAsync(this, range, flags);

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        replica.DiscardAsync(this, range, flags);

    public ValueTask<BlockStatus> FlushAsync() => Used(bytes: 0).FlushAsync(this);

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
        replica.GetExtentsAsync(this, range, extents, maxExtents);

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private PrimaryReplica Used(int bytes)
    {
        (IsOwn ? null : replica.Pool)?.NoteRequest(bytes);
        return replica;
    }
}
