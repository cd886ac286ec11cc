using System.Buffers.Binary;
using Colo.Blocks;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// The export UID/trigger: an empty qcow image of version 1, in memory. QEMU's replication driver empties it in each checkpoint, while both
/// VMs stand still, and waits for the answer. That rewrites the L1 table, so a write to the table is the request for a checkpoint.
/// </summary>
internal sealed class TriggerDevice(Follower follower) : IClientDevice
{
    public const int ImageBytes = 64 << 10;

    /// <summary>The L1 table follows the header directly.</summary>
    private const int HeaderBytes = 48;

    private readonly byte[] image = NewImage();

    public long LengthBytes => ImageBytes;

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
        range.Offset > HeaderBytes || range.End <= HeaderBytes ? Health
        : await follower.TriggerAsync() ? BlockStatus.Ok
        : BlockStatus.IoError;

    /// <summary>The header of QEMU's block/qcow.c. One L2 table covers the whole disk, so the L1 table has one entry.</summary>
    private static byte[] NewImage()
    {
        const int Version = 1, DiskBytes = 1 << 20, ClusterBits = 12, L2Bits = 9;
        byte[] bytes = new byte[ImageBytes];
        Span<byte> header = bytes.AsSpan(0, HeaderBytes);
        ReadOnlySpan<byte> magic = [(byte)'Q', (byte)'F', (byte)'I', 0xfb];
        magic.CopyTo(header);
        BinaryPrimitives.WriteInt32BigEndian(header[4..], Version);
        BinaryPrimitives.WriteInt64BigEndian(header[24..], DiskBytes);
        header[32] = ClusterBits;
        header[33] = L2Bits;
        BinaryPrimitives.WriteInt64BigEndian(header[40..], HeaderBytes);
        return bytes;
    }
}
