using Colo.Blocks;

namespace Colo.Replication;

/// <summary>A write to this device marks its blocks as damaged on a secondary, because the primary cannot read them.</summary>
/// <param name="target">Not owned. Its disk must have checksums.</param>
public sealed class DamageDevice(ReplicationTarget target) : ComputedDevice
{
    public override long LengthBytes => target.LengthBytes;

    public override DeviceCapabilities Capabilities { get; } = new(IsReadOnly: false, CanDiscard: false, CanZeroFast: false);

    public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) => new(BlockStatus.NotPermitted);

    public override ValueTask<BlockStatus> WriteAsync(
        long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        target.WriteAsync(offsetBytes, source, RequestFlags.MarksDamage);
}
