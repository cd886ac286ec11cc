using System.Text.Json;
using Colo.Blocks;
using Colo.Linux;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// Owns the three lineage files: lineage.state (generation IDs), lineage.map (activity log and bitmap) and lineage.seen (their rollback
/// guard). It also owns the journal in tmpfs.
/// </summary>
/// <remarks>
/// After an I/O error in lineage.map, the store replaces the file and repeats the call. The new file marks every grain, so it covers
/// whatever the old one lost. The caller's bitmap in memory stays exact until the replica is reopened.
/// </remarks>
public sealed class LineageStore : IReplicaLineageFiles
{
    internal const string MapName = "lineage.map";
    private const string RecordName = "lineage.state";
    private const string GuardName = "lineage.seen";

    /// <summary>Enough for a record with two lists of <see cref="ExtentBitmap.MaxListed"/> extents, of 8 digits each.</summary>
    private const int SlotBytes = 32 << 10;

    private readonly AtomicFile state;
    private readonly LineageRollbackGuard guard;
    private readonly RawFileOptions? mapOptions;
    private readonly string guardIdentity;
    private readonly JournalFile? journal;
    private readonly Lock gate = new();

    /// <summary>Serializes the writes of the activity log, the replacement of the map and the close.</summary>
    private readonly SemaphoreSlim mapGate = new(1);
    private volatile LineageMapFile map;
    private volatile LineageMapFile? failedMap;
    private Task closingFormerMaps = Task.CompletedTask;
    private long writes;

    /// <summary>The stored activity log. Null before it is read and after the close. The map cannot be replaced then.</summary>
    private IReadOnlyList<int>? activity;

    private LineageStore(AtomicFile state, LineageMapFile map, LineageRollbackGuard guard, RawFileOptions? mapOptions, JournalFile? journal)
    {
        (this.state, this.map, this.guard, this.mapOptions, this.journal) = (state, map, guard, mapOptions, journal);
        guardIdentity = FileIdentity.Of(GuardPath).Name;
    }

    public IJournalStore? Journal => journal;

    /// <summary>A failed flush counts only if a new file did not help.</summary>
    public BlockStatus FlushFailure => failedMap is { } failed && failed == map ? failed.FlushFailure : BlockStatus.Ok;

    public int DamagedSectors => map.DamagedSectors;

    public static bool HasLostMap(string directory) =>
        Paths.Exists(Path.Combine(directory, RecordName)) && !Paths.Exists(Path.Combine(directory, MapName));

    public static LineageRecord? TryReadRecord(string directory, string disk)
    {
        try
        {
            return RecordFileIn(directory).Read() is { } content ? LineageJson.Read(content.Bytes.Span, new FileInfo(disk).Length) : null;
        }
        catch (Exception e) when (e is StateFileException or JsonException or IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    public static void DeleteMap(string directory) => Directories.DeleteFile(Path.Combine(directory, MapName));

    public static IEnumerable<string> FilesIn(string directory) =>
        new[] { RecordName, MapName, GuardName }.Select(name => Path.Combine(directory, name)).Where(Paths.Exists);

    /// <summary>
    /// An empty map says that no block differs. So a missing map is replaced only with <paramref name="isMapLost"/>, which says that the
    /// caller has stored the loss and discards the history.
    /// </summary>
    public static async Task<LineageStore> OpenAsync(
        string directory, long diskBytes, RawFileOptions? mapOptions = null, string uid = "", bool isMapLost = false,
        string diskIdentity = "", string? memoryDirectory = null)
    {
        string path = Path.Combine(directory, MapName);
        AtomicFile state = RecordFileIn(directory);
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

            map = Paths.Exists(path) ? await LineageMapFile.OpenAsync(path, diskBytes, mapOptions)
                : isMapLost || !hasRecord ? await LineageMapFile.CreateAsync(path, diskBytes, guard.Seen.Activity, mapOptions)
                : throw new StateFileException(StateFileError.Io, path, "disappeared while the replica was being opened");

            await (uid.Length > 0 ? map.ClaimAsync(uid, diskIdentity) : Task.CompletedTask);
            return new(state, map, guard, mapOptions, memoryDirectory is null ? null : new(memoryDirectory));
        }
        catch
        {
            await (map?.DisposeAsync() ?? ValueTask.CompletedTask);
            await guard.DisposeAsync();
            throw;
        }
    }

    /// <summary>Extends the map of a closed replica. A missing map is handled when the replica is opened.</summary>
    public static Task GrowAsync(string directory, long diskBytes, RawFileOptions? mapOptions) =>
        Path.Combine(directory, MapName) is var path && Paths.Exists(path)
            ? LineageMapFile.GrowAsync(path, diskBytes, mapOptions)
            : Task.CompletedTask;

    public async Task<string?> FindOldCopyAsync(long knownWrites)
    {
        LineageProgress seen = guard.Seen;
        long known = Math.Max(knownWrites, seen.Writes);
        long written = (await ReadAsync()).Writes;
        await map.ReadActivityAsync();
        return written < known ? $"{state.Path} is at write {written}, and had been at {known}"
            : map.Sequence < seen.Activity
                ? $"the activity log of {MapPath} is at write {map.Sequence}, and had been at {seen.Activity}"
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
            LineageRecord record = LineageJson.Read(content.Bytes.Span, map.DiskBytes);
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
        await FileThread.RunAsync(() =>
        {
            RequireOwnDirectory();
            state.Write(LineageJson.Write(record, map.DiskBytes));
        });
        UpdateGuard(record.Writes);
    }

    public async ValueTask<IReadOnlyList<int>> ReadActivityAsync() => activity = await map.ReadActivityAsync();

    public async ValueTask WriteActivityAsync(IReadOnlyList<int> extents)
    {
        await UseMapAsync(async used =>
        {
            await mapGate.WaitAsync();
            try
            {
                await used.WriteActivityAsync(extents);
                activity = extents;
            }
            finally
            {
                mapGate.Release();
            }
        });
        UpdateGuard();
    }

    public async ValueTask ReadMapAsync(long offsetBytes, Memory<byte> destination) =>
        await UseMapAsync(used => used.ReadMapAsync(offsetBytes, destination));

    public void WriteMap(long offsetBytes, ReadOnlySpan<byte> source)
    {
        LineageMapFile used = map;
        try
        {
            used.WriteMap(offsetBytes, source);
        }
        catch (StateFileException) when (activity is not null)
        {
            ReplaceMapBlocking(used);
        }
    }

    public void FillMap(BlockRange units, bool isSet)
    {
        LineageMapFile used = map;
        try
        {
            used.FillMap(units, isSet);
        }
        catch (StateFileException) when (activity is not null)
        {
            ReplaceMapBlocking(used);
        }
    }

    public (long LengthBytes, bool IsSet) FindUniformMap(long offsetBytes) => map.FindUniform(offsetBytes);

    public async ValueTask SyncMapAsync() => await UseMapAsync(used => used.SyncAsync());

    public Task FlushRollbackGuardAsync() => guard.FlushAsync();

    public async ValueTask DisposeAsync()
    {
        await mapGate.WaitAsync();
        activity = null;
        Task closing = Task.WhenAll(closingFormerMaps, map.DisposeAsync().AsTask());
        mapGate.Release();
        journal?.Dispose();
        await guard.DisposeAsync();
        await closing;
    }

    private async Task UseMapAsync(Func<LineageMapFile, Task> call)
    {
        LineageMapFile used = map;
        try
        {
            await call(used);
        }
        catch (StateFileException) when (activity is not null)
        {
            await Task.Run(() => RepeatOnNewMapAsync(used, call));
        }
    }

    /// <summary>The new file has all bits set, so the failed write need not be repeated.</summary>
    private void ReplaceMapBlocking(LineageMapFile failed) =>
        Task.Run(() => RepeatOnNewMapAsync(failed, _ => Task.CompletedTask)).GetAwaiter().GetResult();

    private async Task RepeatOnNewMapAsync(LineageMapFile used, Func<LineageMapFile, Task> call)
    {
        try
        {
            used = await ReplaceMapAsync(used);
            await call(used);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            failedMap = used;
            throw e as StateFileException ?? new(StateFileError.Io, MapPath, $"cannot be written or replaced: {e.Message}", e);
        }
    }

    private async Task<LineageMapFile> ReplaceMapAsync(LineageMapFile failed)
    {
        await mapGate.WaitAsync();
        try
        {
            if (map == failed && activity is { } extents)
            {
                map = await failed.ReplaceAsync(extents, mapOptions);

                // Not awaited here, because WriteMap may be blocking a worker of the old file.
                closingFormerMaps = Task.WhenAll(closingFormerMaps, failed.DisposeAsync().AsTask());
                return map;
            }

            return map != failed ? map : throw new IOException("the file is closed");
        }
        finally
        {
            mapGate.Release();
        }
    }

    private string MapPath => Path.Combine(Path.GetDirectoryName(state.Path)!, MapName);

    private string GuardPath => Path.Combine(Path.GetDirectoryName(state.Path)!, GuardName);

    /// <summary>The record is written by its path. After a lazy unmount, that may lead to another copy of the replica.</summary>
    private void RequireOwnDirectory()
    {
        if (Paths.Exists(GuardPath) && FileIdentity.Of(GuardPath).Name != guardIdentity)
        {
            throw new StateFileException(StateFileError.Io, state.Path, "belongs to another copy of the replica. Is its pool mounted?");
        }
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

    /// <summary>It has slots, because a primary that loses its secondary must write it even if the pool is full.</summary>
    private static AtomicFile RecordFileIn(string directory) => new(Path.Combine(directory, RecordName), "lineage", slotBytes: SlotBytes);
}
