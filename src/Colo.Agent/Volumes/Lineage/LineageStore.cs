using System.Text.Json;
using Colo.Blocks;
using Colo.Linux;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// Owns the three lineage files: lineage.state (generation IDs), lineage.map (activity log and bitmap) and lineage.seen (their rollback
/// guard).
/// </summary>
public sealed class LineageStore : IReplicaLineageFiles
{
    private const string RecordName = "lineage.state";
    private const string MapName = "lineage.map";
    private const string GuardName = "lineage.seen";

    /// <summary>Enough for a record that lists every extent of the activity log twice, with 8 digits each.</summary>
    private const int SlotBytes = 32 << 10;

    private readonly AtomicFile state;
    private readonly LineageMapFile map;
    private readonly LineageRollbackGuard guard;
    private readonly Lock gate = new();
    private long writes;

    private LineageStore(AtomicFile state, LineageMapFile map, LineageRollbackGuard guard) =>
        (this.state, this.map, this.guard) = (state, map, guard);

    public BlockStatus FlushFailure => map.FlushFailure;

    public int DamagedSectors => map.DamagedSectors;

    public static bool HasLostMap(string directory) =>
        File.Exists(Path.Combine(directory, RecordName)) && !File.Exists(Path.Combine(directory, MapName));

    public static IEnumerable<string> FilesIn(string directory) =>
        new[] { RecordName, MapName, GuardName }.Select(name => Path.Combine(directory, name)).Where(File.Exists);

    public static async Task<LineageStore> OpenAsync(string directory, long diskBytes, RawFileOptions? mapOptions = null, string uid = "")
    {
        string path = Path.Combine(directory, MapName);

        // A primary that loses its secondary must write its record before it acknowledges another write, also if the pool is full.
        AtomicFile state = new(Path.Combine(directory, RecordName), "lineage", slotBytes: SlotBytes);
        LineageRollbackGuard guard = await LineageRollbackGuard.OpenAsync(Path.Combine(directory, GuardName));
        LineageMapFile? map = null;
        try
        {
            bool hasRecord = state.Exists;
            if (!hasRecord && guard.Seen.Writes == 0)
            {
                // A power cut may have left part of a map that was never used.
                File.Delete(path);
            }

            map = File.Exists(path)
                ? await LineageMapFile.OpenAsync(path, diskBytes, mapOptions)
                : await LineageMapFile.CreateAsync(path, diskBytes, guard.Seen.Activity, mapOptions);

            await (uid.Length > 0 ? map.ClaimAsync(uid) : Task.CompletedTask);
            return new(state, map, guard);
        }
        catch
        {
            await (map?.DisposeAsync() ?? ValueTask.CompletedTask);
            await guard.DisposeAsync();
            throw;
        }
    }

    public async Task<string?> FindOldCopyAsync(long knownWrites)
    {
        LineageProgress seen = guard.Seen;
        long known = Math.Max(knownWrites, seen.Writes);
        long written = (await ReadAsync()).Writes;
        await map.ReadActivityAsync();
        return written < known ? $"{state.Path} is at write {written}, and had been at {known}"
            : map.Sequence < seen.Activity
                ? $"the activity log of {Path.Combine(Path.GetDirectoryName(state.Path)!, MapName)} is at write {map.Sequence}, "
                    + $"and had been at {seen.Activity}"
            : null;
    }

    public async ValueTask<LineageRecord> ReadAsync()
    {
        if (await FileThread.RunAsync(() => state.Read()) is not { } content)
        {
            return LineageRecord.Empty;
        }

        try
        {
            LineageRecord record = LineageJson.Read(content.Bytes.Span);
            writes = record.Writes;
            return record;
        }
        catch (JsonException e)
        {
            throw new StateFileException(StateFileError.Torn, state.Path, $"is not a valid lineage: {e.Message}", e);
        }
    }

    public async ValueTask WriteAsync(LineageRecord record)
    {
        await FileThread.RunAsync(() => state.Write(LineageJson.Write(record)));
        UpdateGuard(record.Writes);
    }

    public async ValueTask<IReadOnlyList<int>> ReadActivityAsync() => await map.ReadActivityAsync();

    public async ValueTask WriteActivityAsync(IReadOnlyList<int> extents)
    {
        await map.WriteActivityAsync(extents);
        UpdateGuard();
    }

    public async ValueTask ReadMapAsync(long offsetBytes, Memory<byte> destination) => await map.ReadMapAsync(offsetBytes, destination);

    public void WriteMap(long offsetBytes, ReadOnlySpan<byte> source) => map.WriteMap(offsetBytes, source);

    public async ValueTask SyncMapAsync() => await map.SyncAsync();

    public Task FlushRollbackGuardAsync() => guard.FlushAsync();

    public async ValueTask DisposeAsync()
    {
        await guard.DisposeAsync();
        await map.DisposeAsync();
    }

    /// <summary>Passes the durable counts to the guard. Takes the lock, because the record and the log are written concurrently.</summary>
    private void UpdateGuard(long? written = null)
    {
        lock (gate)
        {
            writes = written ?? writes;
            guard.Update(new(writes, map.Sequence));
        }
    }
}
