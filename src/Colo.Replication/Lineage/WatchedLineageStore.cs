using Colo.Blocks;

namespace Colo.Replication;

/// <summary>Tracks the calls that wait for the disk, because one lineage file can hang while the other files work.</summary>
internal sealed class WatchedLineageStore(ILineageStore inner) : ILineageStore
{
    public PendingCalls? Calls { get; set; }

    public IJournalStore? Journal => inner.Journal;

    public ValueTask<LineageRecord> ReadAsync() => inner.ReadAsync();

    public ValueTask WriteAsync(LineageRecord record) => WatchAsync(() => inner.WriteAsync(record));

    public ValueTask<IReadOnlyList<int>> ReadActivityAsync() => inner.ReadActivityAsync();

    public ValueTask WriteActivityAsync(IReadOnlyList<int> extents) => WatchAsync(() => inner.WriteActivityAsync(extents));

    public ValueTask ReadMapAsync(long offsetBytes, Memory<byte> destination) => inner.ReadMapAsync(offsetBytes, destination);

    public void WriteMap(long offsetBytes, ReadOnlySpan<byte> source) => inner.WriteMap(offsetBytes, source);

    public void FillMap(BlockRange units, bool isSet) => inner.FillMap(units, isSet);

    public (long LengthBytes, bool IsSet) FindUniformMap(long offsetBytes) => inner.FindUniformMap(offsetBytes);

    public ValueTask SyncMapAsync() => WatchAsync(inner.SyncMapAsync);

    private async ValueTask WatchAsync(Func<ValueTask> call)
    {
        using PendingCalls.Call? pending = Calls?.Begin();
        await call();
    }
}
