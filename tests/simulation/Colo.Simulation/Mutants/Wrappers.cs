using Colo.Contracts;
using Colo.Blocks;
using Colo.Replication;

namespace Colo.Simulation.Mutants;

/// <summary>Forwards every call. A check or a planted bug overrides some of them.</summary>
internal abstract class WrappedDevice(IBlockDevice inner) : IBlockDevice
{
    public long LengthBytes => Inner.LengthBytes;

    public DeviceCapabilities Capabilities => Inner.Capabilities;

    protected IBlockDevice Inner => inner;

    public virtual ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
        Inner.ReadAsync(offsetBytes, destination);

    public virtual ValueTask<BlockStatus> WriteAsync(
        long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        Inner.WriteAsync(offsetBytes, source, flags);

    public virtual ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        Inner.WriteZeroesAsync(range, flags);

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        Inner.DiscardAsync(range, flags);

    public virtual ValueTask<BlockStatus> FlushAsync() => Inner.FlushAsync();

    public virtual ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
        Inner.GetExtentsAsync(range, extents, maxExtents);

    public virtual ValueTask DisposeAsync()
    {
        GC.SuppressFinalize(this);
        return Inner.DisposeAsync();
    }
}

internal abstract class WrappedLink(IReplicationLink inner) : WrappedDevice(inner), IReplicationLink
{
    public string PeerNode => inner.PeerNode;

    public bool CarriesCheckpoints => inner.CarriesCheckpoints;

    public Task<string> Lost => inner.Lost;

    public bool HasPeerStopped => inner.HasPeerStopped;

    public string? CheckpointFailure => inner.CheckpointFailure;

    public virtual ValueTask<LineageReport?> ReadLineageAsync(CancellationToken token) => inner.ReadLineageAsync(token);

    public virtual ValueTask AnnounceAsync(LineageAnnouncement announcement, CancellationToken token) =>
        inner.AnnounceAsync(announcement, token);

    public virtual ValueTask<BlockStatus> StoreSyncPointAsync(long number, bool settles) => inner.StoreSyncPointAsync(number, settles);

    public virtual ValueTask<BlockStatus> SendIntentAsync(BlockRange range) => inner.SendIntentAsync(range);

    public virtual ValueTask<BlockStatus> SwitchLayerAsync(long number) => inner.SwitchLayerAsync(number);

    public virtual ValueTask AddGuestsAsync(GuestHistory guests, CancellationToken token) => inner.AddGuestsAsync(guests, token);

    public virtual ValueTask<BlockStatus> CheckpointAsync(long epoch) => inner.CheckpointAsync(epoch);

    public virtual ValueTask<IBlockDevice?> OpenChecksumsAsync(CancellationToken token) => inner.OpenChecksumsAsync(token);

    public virtual ValueTask<IBlockDevice?> OpenDigestsAsync(CancellationToken token) => inner.OpenDigestsAsync(token);

    public virtual ValueTask<IBlockDevice?> OpenRepairsAsync(CancellationToken token) => inner.OpenRepairsAsync(token);

    public virtual ValueTask<IBlockDevice?> OpenDamageAsync(CancellationToken token) => inner.OpenDamageAsync(token);

    public ValueTask<IBlockDevice?> OpenSnapshotCheckAsync(string id, CancellationToken token) => inner.OpenSnapshotCheckAsync(id, token);
}

internal abstract class WrappedOverlay(IOverlayDevice inner) : WrappedDevice(inner), IOverlayDevice
{
    public int GrainBytes => inner.GrainBytes;

    public long AllocatedBytes => inner.AllocatedBytes;

    public ValueTask<BlockStatus> MakeEmptyAsync() => inner.MakeEmptyAsync();
}

internal sealed class WrappedEpochs(IBufferStore inner, Func<EpochOverlays, EpochOverlays> wrap) : IBufferStore
{
    public bool IsInPool { get; init; } = inner.IsInPool;

    public bool IgnoresFailedFlush { get; init; }

    public Action<EpochRecord>? Changed { get; init; }

    public async Task<bool> TryFlushAsync(EpochOverlays pair) => await inner.TryFlushAsync(pair) || IgnoresFailedFlush;

    public EpochRecord Read() => inner.Read();

    public void Clear() => inner.Clear();

    public ValueTask<EpochRecord> ReadAsync() => inner.ReadAsync();

    public async ValueTask<EpochOverlays?> OpenAsync(long epoch) => await inner.OpenAsync(epoch) is { } pair ? wrap(pair) : null;

    public async ValueTask<EpochOverlays> PrepareAsync(long epoch) => wrap(await inner.PrepareAsync(epoch));

    public async ValueTask CommitAsync(EpochRecord record)
    {
        bool isNew = Changed is not null && inner.Read() != record;
        await inner.CommitAsync(record);
        (isNew ? Changed : null)?.Invoke(record);
    }

    public ValueTask DiscardAsync(EpochOverlays pair) => inner.DiscardAsync(pair);
}

internal delegate Task<RecordChange> FaultyUpdate(VolumeRecord expected, VolumeRecord next, Func<VolumeRecord, Task<RecordChange>> send);

internal sealed class WrappedUpdates(
    IVolumeRecordStore inner, FaultyUpdate update) : IVolumeRecordStore
{
    public string Location => inner.Location;

    public Task<VolumeRecord?> ReadAsync(CancellationToken token) => inner.ReadAsync(token);

    public Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token) => inner.TryCreateAsync(first, token);

    public Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token) =>
        update(expected, next, wanted => inner.TryReplaceAsync(expected, wanted, token));

    public Task DeleteAsync(CancellationToken token) => inner.DeleteAsync(token);
}

internal sealed class WrappedRecords(IVolumeRecordStore inner, Func<VolumeRecord, VolumeRecord> seen) : IVolumeRecordStore
{
    public string Location => inner.Location;

    public async Task<VolumeRecord?> ReadAsync(CancellationToken token) => await inner.ReadAsync(token) is { } record ? seen(record) : null;

    public Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token) => inner.TryCreateAsync(first, token);

    public Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token) =>
        inner.TryReplaceAsync(expected, next, token);

    public Task DeleteAsync(CancellationToken token) => inner.DeleteAsync(token);
}

/// <summary>Falsifies the record on reads. Updates go to the real record.</summary>
internal sealed class MisreadRecords(IVolumeRecordStore inner, Func<VolumeRecord, VolumeRecord> misread) : IVolumeRecordStore
{
    private VolumeRecord? last;

    public string Location => inner.Location;

    public async Task<VolumeRecord?> ReadAsync(CancellationToken token) =>
        (last = await inner.ReadAsync(token)) is { } record ? misread(record) : null;

    public Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token) => inner.TryCreateAsync(first, token);

    public async Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token)
    {
        VolumeRecord real = last is not null && misread(last) == expected ? last : expected;
        RecordChange change = await inner.TryReplaceAsync(real, next with { Initialized = next.Initialized || real.Initialized }, token);
        last = change.Current;
        return last is not null ? change with { Current = misread(last) } : change;
    }

    public Task DeleteAsync(CancellationToken token) => inner.DeleteAsync(token);
}

/// <summary>Caches the first read until the next update.</summary>
internal sealed class FirstRead(IVolumeRecordStore inner) : IVolumeRecordStore
{
    private VolumeRecord? first;

    public string Location => inner.Location;

    public async Task<VolumeRecord?> ReadAsync(CancellationToken token) => first ??= await inner.ReadAsync(token);

    public Task<RecordChange> TryCreateAsync(VolumeRecord record, CancellationToken token) => inner.TryCreateAsync(record, token);

    public async Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token)
    {
        RecordChange change = await inner.TryReplaceAsync(expected, next, token);
        first = change.Current;
        return change;
    }

    public Task DeleteAsync(CancellationToken token) => inner.DeleteAsync(token);
}

internal abstract class WrappedLineage(ILineageStore inner) : ILineageStore
{
    public virtual IJournalStore? Journal => inner.Journal;

    public virtual ValueTask<LineageRecord> ReadAsync() => inner.ReadAsync();

    public virtual ValueTask WriteAsync(LineageRecord record) => inner.WriteAsync(record);

    public virtual ValueTask<IReadOnlyList<int>> ReadActivityAsync() => inner.ReadActivityAsync();

    public virtual ValueTask WriteActivityAsync(IReadOnlyList<int> extents) => inner.WriteActivityAsync(extents);

    public virtual ValueTask ReadMapAsync(long offsetBytes, Memory<byte> destination) => inner.ReadMapAsync(offsetBytes, destination);

    public virtual void WriteMap(long offsetBytes, ReadOnlySpan<byte> source) => inner.WriteMap(offsetBytes, source);

    public virtual ValueTask SyncMapAsync() => inner.SyncMapAsync();
}
