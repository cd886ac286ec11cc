using System.Security.Cryptography;
using Colo.Blocks;
using Colo.Contracts;
using static Colo.Replication.LayerLayout;
using static Colo.Replication.SnapshotCheckLayout;

namespace Colo.Replication;

// A snapshot as a verify sees it.
public sealed partial class LayeredDisk
{
    /// <summary>The open of a role loads them.</summary>
    public SavedBlocks SavedBlocks => LazyInitializer.EnsureInitialized(ref field, () => new(files.SavedBlocks));

    /// <summary>Returns a device with the <see cref="SnapshotCheckLayout"/>, or null if this copy lacks the snapshot.</summary>
    /// <param name="isAllowed">Requests fail when it returns false.</param>
    internal async Task<IBlockDevice?> OpenCheckAsync(string id, Func<bool> isAllowed)
    {
        Layer? layer = Find(id);
        await (layer is null ? Task.CompletedTask : OpenLayersAsync(layer));
        using Scope inside = await users.EnterScopeAsync();
        if (layer is not { Stage: SnapshotStage.Complete, File: { } file })
        {
            return null;
        }

        // The cache would hide damage on the medium. Each grain has a checksum, so that damage cannot spread to the other copy.
        await file.DropCacheAsync();
        DirtyBitmap held = new(layer.LengthBytes, GrainBytes);
        held.UnionWith(file.Durable);
        AddWithin(held, file.Damaged.Select(grain => new BlockRange(grain * GrainBytes, 1)));
        return new CheckDevice(this, layer, held, isAllowed);
    }

    private sealed class CheckDevice(LayeredDisk owner, Layer layer, DirtyBitmap held, Func<bool> isAllowed) : ComputedDevice
    {
        private SnapshotCheckLayout Layout => new(layer.LengthBytes);

        public override long LengthBytes => Layout.LengthBytes;

        public override DeviceCapabilities Capabilities { get; } = new(IsReadOnly: false, CanDiscard: false, CanZeroFast: false);

        public override async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) => Answer(
            !isAllowed() ? BlockStatus.Shutdown
            : this.CheckRead(offsetBytes, destination.Length) != BlockStatus.Ok ? BlockStatus.InvalidArgument
            : offsetBytes >= Layout.BitmapAt ? ReadBitmap(offsetBytes - Layout.BitmapAt, destination.Span)
            : offsetBytes >= Layout.ContentBytes ? await ReadChecksumsAsync(offsetBytes, destination)
            : await new SnapshotDevice(owner, layer).ReadAsync(offsetBytes, destination));

        public override async ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
        {
            if (this.CheckWrite(offsetBytes, source.Length) != BlockStatus.Ok || !Layout.IsRun(new(offsetBytes, source.Length)))
            {
                return BlockStatus.InvalidArgument;
            }

            using Run run = new(new(offsetBytes, source.Length));
            source.CopyTo(run.Exact(0, run.Count));
            return Answer(isAllowed() ? await owner.ReplaceAsync(layer, run) : BlockStatus.Shutdown);
        }

        private BlockStatus Answer(BlockStatus status) => layer.Stage == SnapshotStage.Complete ? status : Removed;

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

            using Run run = new(range);
            BlockStatus status = await owner.ReadSnapshotAsync(layer, run);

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
}
