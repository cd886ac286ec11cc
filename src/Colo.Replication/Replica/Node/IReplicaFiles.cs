using Colo.Blocks;
using Microsoft.Extensions.Logging;
using static Colo.Replication.VolumeFaultException;

namespace Colo.Replication;

public interface IReplicaFiles
{
    /// <summary>Path of the disk, for messages and the status.</summary>
    string Disk { get; }

    /// <summary>Path of the state, for messages.</summary>
    string State { get; }

    string GuestSocket { get; }

    string VmViewSocket { get; }

    bool HasDisk { get; }

    PoolActivity Pool => new();

    /// <summary>A flush has failed since the disk was last opened, also in a former process.</summary>
    bool HasFailedFlush { get; }

    /// <summary>The last process died in a flush. Valid from <see cref="CheckBeforeOpenAsync"/> until the disk is opened.</summary>
    bool HasInterruptedFlush { get; }

    /// <summary>The last <see cref="CheckBeforeOpenAsync"/> has flushed what a crashed process had left.</summary>
    bool HasFlushedFormerWrites => false;

    /// <summary>The bitmap is missing although there is a lineage record. The changed blocks are then unknown.</summary>
    bool HasLostMap => false;

    IReplicaStateFile OpenState();

    void Create();

    /// <summary>Creates an empty disk. Replaces one whose creation was interrupted.</summary>
    /// <returns>Its identity (<see cref="StoredReplica.DiskIdentity"/>).</returns>
    string CreateDisk(long sizeBytes);

    /// <summary>
    /// Extends the disk with zeroes and the dirty map with clean grains, durably. The buffers keep their checkpoint. Nothing may be open.
    /// The call can be repeated after a crash.
    /// </summary>
    /// <exception cref="VolumeFaultException">The size of the disk is not between the two, so it is damaged.</exception>
    Task GrowAsync(long formerBytes, long sizeBytes);

    /// <summary>Opens and locks the disk.</summary>
    /// <exception cref="VolumeFaultException">The disk's size differs from the spec.</exception>
    ILocalDisk OpenDisk(ReplicaSpec spec);

    /// <summary>Opens the disk of a closed replica read-only, and changes nothing.</summary>
    /// <exception cref="VolumeFaultException">The path leads to another disk.</exception>
    Task<ILocalDisk> OpenDiskToReadAsync(StoredReplica state);

    ILayerFiles Layers { get; }

    /// <summary>Null if the disk is not checked.</summary>
    IChecksumFile? Checksums => null;

    /// <summary>
    /// Returns the ID of the disk's page cache, for <see cref="StoredReplica.BootId"/>. It changes if cached writes may have been lost:
    /// after a reboot, or if the pool was unmounted under an open replica. Call it once, before opening the disk.
    /// </summary>
    string CacheLife(StoredReplica last);

    /// <summary>Checks the disk's identity. After an unclean close, flushes the files and evicts a primary's pages.</summary>
    /// <exception cref="VolumeFaultException">The disk was replaced or modified, and no user has accepted it.</exception>
    Task CheckBeforeOpenAsync(ReplicaMetadata metadata, ILogger log);

    /// <exception cref="VolumeFaultException">The path no longer leads to the open disk, or the disk has another size.</exception>
    Task RequireInPlaceAsync(StoredReplica state);

    /// <summary>Writes a few bytes, durably.</summary>
    /// <exception cref="VolumeFaultException">The write failed or timed out.</exception>
    Task RequireWritableAsync(CancellationToken token) => Task.CompletedTask;

    /// <summary>Throws unless a user has accepted files that look like an old copy.</summary>
    Task RequireAcceptedAsync(string contradiction, ReplicaMetadata metadata, ILogger log);

    /// <summary>A user can accept the disk only while the replica is rejected. Must not throw, nor wait for the pool.</summary>
    void NoteRejection(bool isRejected)
    {
    }

    /// <summary>Returns the state to store after a clean close.</summary>
    StoredReplica Closed(StoredReplica state);

    IBufferStore Buffers(ReplicaSpec spec);

    /// <summary>Fails if the map is missing, unless <paramref name="isMapLost"/> says that the caller knows it.</summary>
    Task<IReplicaLineageFiles> OpenLineageAsync(long sizeBytes, bool isMapLost);

    /// <summary>Reads the record of a closed replica, and changes no file. Null if it is missing or damaged.</summary>
    Task<LineageRecord?> TryReadLineageAsync();

    /// <summary>Moves the files of a closed replica away, so that a new one can be created. They are kept for a while.</summary>
    /// <returns>Their new directory.</returns>
    /// <param name="isForGood">Only a user deletes it.</param>
    string SetAside(bool isForGood);

    void Delete();
}

internal static class ReplicaDisks
{
    public static async Task<LayeredDisk> OpenLayeredAsync(
        this IReplicaFiles files, ReplicaMetadata metadata, IReplicaEnvironment environment)
    {
        ReplicaSpec spec = metadata.Current.Spec;
        LayeredDisk disk = await LayeredDisk.OpenAsync(
            await files.CheckedAsync(files.OpenDisk(spec), metadata, environment), files.Layers, metadata, environment.Time,
            lost => environment.Logs.CreateLogger<LayeredDisk>().SnapshotsLost(spec.Uid, lost), files.Pool);
        await disk.SavedBlocks.TryLoadAsync();
        return disk;
    }

    public static async Task<ILocalDisk> CheckedAsync(
        this IReplicaFiles files, ILocalDisk disk, ReplicaMetadata metadata, IReplicaEnvironment environment) =>
        files.Checksums is not { } file ? disk : await CheckedDisk.OpenAsync(
            disk, new(file, metadata, environment.Time, environment.Logs.CreateLogger<CheckedDisk>(), metadata.Current.Spec.Uid));

    /// <summary>Linux may not have tried to write the cached data yet, so only a flush shows that it is safe.</summary>
    /// <exception cref="VolumeFaultException">The flush failed or timed out.</exception>
    public static async Task RequireFlushedAsync(
        this IReplicaFiles files, ValueTask<BlockStatus> flush, IReplicaEnvironment node, Func<CopyFault?> lost, CancellationToken token)
    {
        TimeSpan limit = node.Limits.DrainTimeout;
        BlockStatus status;
        try
        {
            status = await flush.AsTask().WaitAsync(limit, node.Time, token);
        }
        catch (TimeoutException e)
        {
            throw new VolumeFaultException(VolumeFaultKind.Unavailable, $"{files.Disk}: a flush timed out after {limit.TotalSeconds} s", e);
        }

        RefuseIf(status != BlockStatus.Ok, lost()?.Message ?? $"{files.Disk}: a flush failed ({status})");
    }
}

/// <summary>Stores a replica's state. A hung disk does not block a thread of the thread pool.</summary>
public interface IReplicaStateFile
{
    /// <exception cref="VolumeFaultException">The file is damaged or is an old copy.</exception>
    /// <returns>Null if there is no file.</returns>
    Task<StoredReplica?> ReadAsync();

    Task BeginAsync(StoredReplica first);

    /// <summary>Durable when it returns.</summary>
    Task WriteAsync(StoredReplica state);
}

/// <summary>The buffers of a secondary, and the record that says which pair is in use.</summary>
public interface IBufferStore : IEpochStore
{
    EpochRecord Read();

    /// <summary>Deletes all buffers and their record. None may be open.</summary>
    void Clear();
}

public interface IReplicaLineageFiles : ILineageStore, IAsyncDisposable
{
    BlockStatus FlushFailure { get; }

    /// <summary>The number of damaged sectors in the bitmap. Their blocks count as changed.</summary>
    int DamagedSectors { get; }

    /// <summary>Describes the file that was replaced by an old copy. Null if there is none.</summary>
    Task<string?> FindOldCopyAsync(long knownWrites);

    /// <summary>Waits until the rollback guard covers everything written so far.</summary>
    Task FlushRollbackGuardAsync();
}
