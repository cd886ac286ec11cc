using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Colo.Replication;
using Microsoft.Extensions.Logging;

namespace Colo.Agent.Volumes;

/// <summary>The files of one replica. Guests and adoption rely on the paths staying the same across restarts.</summary>
public sealed class ReplicaFiles : IReplicaFiles
{
    public const string StateFileName = "replica.state";
    private const string GuardFileName = "replica.seen";
    private const string FlushNoteFileName = "flush.slow";

    private readonly AgentOptions options;
    private readonly BufferMemory memory;
    private readonly string uid;
    private string cacheLife = BootId.Current;
    private RawFile? lastDisk;

    public ReplicaFiles(AgentOptions options, BufferMemory memory, string pool, string uid)
    {
        (this.options, this.memory, this.uid) = (options, memory, uid);
        Directory = Path.Combine(options.Pools[pool], uid);
        Rejection = new(Path.Combine(options.SocketDirectory, uid + ".rejected"));
    }

    internal RejectionMark Rejection { get; }

    /// <summary>Runs a change, or throws if the pool is on the wrong disk.</summary>
    internal Action<Action> OnPoolDisk { get; init; } = change => change();

    internal ILayerRoom? LayerRoom { get; init; }

    public PoolActivity Pool { get; init; } = new();

    internal ChecksumBudget ChecksumBudget { get; init; } = new();

    public string Directory { get; }

    public string Disk => PoolLayout.DiskIn(Directory);

    /// <summary>The latest time at which the agent may have written in the former boot, by that boot's clock. Null if unknown.</summary>
    public DateTimeOffset? FormerBootEnded =>
        PoolProbe.LastOfFormerBoot(Path.GetDirectoryName(Directory)!) + options.Limits.ProbeInterval + options.Limits.ProbeTimeout;

    public string State => Path.Combine(Directory, StateFileName);

    /// <summary>The guard in tmpfs detects a restore of the whole directory. The one in the pool survives a reboot.</summary>
    private IReadOnlyList<string> GuardPaths =>
        [Path.Combine(Buffer(BufferMedium.Memory), GuardFileName), Path.Combine(Directory, GuardFileName)];

    /// <summary>Also true after an I/O error. The replica then reports it, and the rest of the pool is not affected.</summary>
    public static bool IsReplica(string directory)
    {
        try
        {
            return Paths.Exists(Path.Combine(directory, StateFileName)) || Paths.Exists(PoolLayout.DiskIn(directory));
        }
        catch (IOException e)
        {
            // A directory that the agent may not enter, such as lost+found, belongs to another program.
            return e.InnerException is not UnauthorizedAccessException;
        }
    }

    public string GuestSocket => SocketOf(options, uid, Role.Primary);

    public string VmViewSocket => SocketOf(options, uid, Role.Secondary);

    public static string SocketOf(AgentOptions options, string uid, Role role) =>
        Path.Combine(options.SocketDirectory, uid + (role == Role.Primary ? ".sock" : "-vmview.sock"));

    public string Buffer(BufferMedium medium) =>
        medium == BufferMedium.Disk
            ? PoolLayout.BufferIn(Directory)
            : Path.Combine(AgentDirectories.Memory(options), uid);

    public bool HasDisk => Paths.Exists(Disk);

    internal LayerFiles Layers => new(Directory, Buffer(BufferMedium.Memory)) { Room = LayerRoom };

    ILayerFiles IReplicaFiles.Layers => Layers;

    public IChecksumFile Checksums => new ChecksumFile(Directory, Buffer(BufferMedium.Memory), ChecksumBudget);

    public IReplicaStateFile OpenState() => new StoredReplicaFile(State, GuardPaths);

    public void Create() => OnPoolDisk(() => PrivateDirectory.Create(Directory));

    public string CreateDisk(long sizeBytes)
    {
        File.Delete(Disk);
        Layers.DropDeferredWrites();
        try
        {
            // There is no I/O to wait for.
            _ = RawFile.Create(Disk, sizeBytes).DisposeAsync().AsTask();
        }
        catch (FileOpenException e) when (FileSizeLimit.Of(State) is > 0 and var limitBytes && sizeBytes > limitBytes)
        {
            ByteQuantity largest = new(limitBytes / VolumeRules.GrainBytes * VolumeRules.GrainBytes);
            throw new VolumeFaultException(
                VolumeFaultKind.Exhausted,
                $"the size {new ByteQuantity(sizeBytes)} is above the largest file that the file system of "
                + $"{Path.GetDirectoryName(Directory)} allows. Request at most {largest}, or use another pool",
                e);
        }

        return FileIdentity.Of(Disk).Name;
    }

    public async Task GrowAsync(long formerBytes, long sizeBytes)
    {
        // The flush may also report an earlier failed writeback. The note passes that on to the next open.
        await using (RawFile disk = await FileThread.RunAsync(() => RawFile.Open(Disk, new() { FlushNote = new(DiskNotePath) })))
        {
            if (disk.LengthBytes < formerBytes || disk.LengthBytes > sizeBytes)
            {
                throw new VolumeFaultException(
                    VolumeFaultKind.Damaged, $"{Disk} has {disk.LengthBytes} bytes, the replica's state says {formerBytes} to {sizeBytes}");
            }

            BlockStatus status = await FileThread.RunAsync(() => disk.SetLength(sizeBytes));
            status = status == BlockStatus.Ok ? await disk.FlushAsync() : status;
            if (status != BlockStatus.Ok)
            {
                throw new IOException($"{Disk} cannot grow to {sizeBytes} bytes: {status}");
            }
        }

        await await FileThread.RunAsync(() => LineageStore.GrowAsync(Directory, sizeBytes, new() { FlushNote = new(MapNotePath) }));
        await FileThread.RunAsync(() =>
        {
            new EpochStore(Buffer(BufferMedium.Memory), Disk, sizeBytes).Grow();
            new EpochStore(Buffer(BufferMedium.Disk), Disk, sizeBytes) { NoteDirectory = Buffer(BufferMedium.Memory) }.Grow();
        });
    }

    /// <summary>Kept in tmpfs, so that it can be written while the disk hangs.</summary>
    private string DiskNotePath => Path.Combine(Buffer(BufferMedium.Memory), FlushNoteFileName);

    private string MapNotePath => Path.Combine(Buffer(BufferMedium.Memory), "map-" + FlushNoteFileName);

    public bool HasLostMap => LineageStore.HasLostMap(Directory);

    public bool HasFailedFlush => new FlushNote(DiskNotePath).HasFailed;

    public bool HasInterruptedFlush => new FlushNote(DiskNotePath).WasInterrupted || new FlushNote(MapNotePath).WasInterrupted;

    public bool HasFlushedFormerWrites { get; private set; }

    public string CacheLife(StoredReplica last)
    {
        bool wasMarked = CacheMark.IsSet(Disk);
        bool isUnbroken = last.KeepsCacheLife(BootId.Current, () => wasMarked && !Paths.Exists(DiskNotePath) && !Paths.Exists(MapNotePath));
        return cacheLife = isUnbroken ? last.BootId : $"{BootId.Current}/{Guid.NewGuid().ToString("N")[..8]}";
    }

    /// <summary>Prepares the notes that <see cref="CacheLife"/> reads, because that can wait for the disk.</summary>
    public async Task CheckBeforeOpenAsync(ReplicaMetadata metadata, ILogger log)
    {
        HasFlushedFormerWrites = false;
        await DiskIdentityCheck.RequireAsync(this, metadata, log);
        await FileThread.RunAsync(() =>
        {
            FlushNote disk = new(DiskNotePath), map = new(MapNotePath);
            disk.CheckInterruptedFlush(Disk);
            map.CheckInterruptedFlush(Disk);
            if (metadata.Current is { Clean: false, BootId.Length: > 0 } last)
            {
                // The disk may have discarded its cache unnoticed. A primary's recopy finds that if it reads from the disk.
                HasFlushedFormerWrites = disk.FlushFormerWrites(Disk, evicts: last.Spec.Role == Role.Primary);
                HasFlushedFormerWrites &= map.FlushFormerWrites(Path.Combine(Directory, LineageStore.MapName), evicts: true);
                HasFlushedFormerWrites &= !Layers.HasDeferredWrites;
                if (DiskCache.Of(Disk).FailedFlushes != (lastDisk?.FailedCacheFlushesAtClose ?? 0))
                {
                    // The cache failed while the replica was closed. The map's note starts a new life, as after a power loss.
                    map.SetFailed();
                }
            }
        });
    }

    public Task RequireInPlaceAsync(StoredReplica state) => FileThread.RunAsync(() =>
    {
        string? fault = !HasDisk ? "does not exist. Is its pool mounted?"
            : FileIdentity.Of(Disk).Name != state.DiskIdentity ? "is another file than the open disk"
            : new FileInfo(Disk).Length < state.Spec.SizeBytes ? "was truncated"
            : null;
        if (fault is not null)
        {
            throw new VolumeFaultException(VolumeFaultKind.Damaged, $"{Disk} {fault}");
        }
    });

    public async Task RequireWritableAsync(CancellationToken token)
    {
        string pool = Path.GetDirectoryName(Directory)!;
        try
        {
            await Task.Run(() => PoolProbe.Write(pool), token).WaitAsync(options.Limits.ProbeTimeout, token);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or TimeoutException)
        {
            throw new VolumeFaultException(VolumeFaultKind.Unavailable, $"{pool} cannot be written: {e.Message}", e);
        }
    }

    public Task RequireAcceptedAsync(string contradiction, ReplicaMetadata metadata, ILogger log) =>
        DiskIdentityCheck.RequireAcceptedAsync(contradiction, this, metadata, log);

    public void NoteRejection(bool isRejected) => Rejection.Set(isRejected);

    public StoredReplica Closed(StoredReplica state) => DiskIdentityCheck.Closed(this, state);

    public IBufferStore Buffers(ReplicaSpec spec)
    {
        BufferMedium medium = MediumFor(spec);
        if (spec.Role == Role.Secondary)
        {
            // A buffer that survived a restart needs its memory before its next checkpoint.
            Reserve(medium, spec.Buffer.LimitBytes);
        }

        // Until a promotion to the last checkpoint is complete, the disk needs its buffers, even if it has lost writes meanwhile.
        string life = spec.Role == Role.Primary ? BootId.Current : cacheLife;
        return new EpochStore(Buffer(medium), Disk, spec.SizeBytes, life, HasDisk ? FileIdentity.Of(Disk).Name : "")
        {
            NoteDirectory = medium == BufferMedium.Disk ? Buffer(BufferMedium.Memory) : null,
            InUse = inUse => Reserve(medium, inUse ? spec.Buffer.LimitBytes : 0),
        };
    }

    /// <summary>An existing buffer stays where it is. A new one falls back to disk, so a lack of memory never degrades a volume.</summary>
    private BufferMedium MediumFor(ReplicaSpec spec) =>
        spec.Buffer.Medium == BufferMedium.Disk || EpochStore.IsIn(Buffer(BufferMedium.Disk)) ? BufferMedium.Disk
        : EpochStore.IsIn(Buffer(BufferMedium.Memory)) || memory.TryReserve(uid, spec.Buffer.LimitBytes) ? BufferMedium.Memory
        : BufferMedium.Disk;

    private void Reserve(BufferMedium medium, long limitBytes)
    {
        if (medium == BufferMedium.Memory && limitBytes > 0)
        {
            memory.Reserve(uid, limitBytes);
        }
        else
        {
            memory.Release(uid);
        }
    }

    public async Task<IReplicaLineageFiles> OpenLineageAsync(long sizeBytes, bool isMapLost) =>
        await LineageStore.OpenAsync(
            Directory, sizeBytes, new() { FlushNote = new(MapNotePath) }, uid, isMapLost, FileIdentity.Of(Disk).Name,
            Buffer(BufferMedium.Memory));

    public Task<LineageRecord?> TryReadLineageAsync() => FileThread.RunAsync(() => LineageStore.TryReadRecord(Directory, Disk));

    public string SetAside(bool isForGood)
    {
        // The directory is gone if the pool got a new disk.
        Create();
        string kept = SetAsideReplicas.Keep(Directory, uid, TimeProvider.System.GetUtcNow(), isForGood);

        // The buffers and the rollback guard in tmpfs are useless without the state.
        Directories.Delete(Buffer(BufferMedium.Memory));
        memory.Release(uid);
        Rejection.Set(false);
        return kept;
    }

    public void Delete()
    {
        foreach (BufferMedium medium in new[] { BufferMedium.Memory, BufferMedium.Disk })
        {
            Directories.Delete(Buffer(medium));
        }

        memory.Release(uid);
        Rejection.Set(false);

        // Delete the disk first. After an interruption the state still exists, so the deletion can be retried.
        Directories.DeleteFile(Disk);
        Directories.Delete(Directory);
    }

    public async Task<ILocalDisk> OpenDiskToReadAsync(StoredReplica state)
    {
        await RequireInPlaceAsync(state);
        return await FileThread.RunAsync(() => RawFile.Open(Disk, new() { ReadOnly = true }));
    }

    /// <exception cref="FileOpenException">The disk is missing, or another process has locked it.</exception>
    public ILocalDisk OpenDisk(ReplicaSpec spec)
    {
        // A user or an early release may have left the directory readable for others.
        PrivateDirectory.Close(Directory);

        // These erase the signs of a lost cache. CacheLife has seen them, and the result is stored by now.
        CacheMark.Set(Disk);
        new FlushNote(DiskNotePath).ForgetInterruptedFlush();
        new FlushNote(MapNotePath).ForgetInterruptedFlush();
        RawFile disk = lastDisk = RawFile.Open(Disk, new() { FlushNote = new(DiskNotePath), DirectLargeWrites = true });
        if (disk.LengthBytes == spec.SizeBytes)
        {
            return disk;
        }

        // There is no I/O to wait for.
        _ = disk.DisposeAsync().AsTask();
        throw new VolumeFaultException(
            VolumeFaultKind.Damaged, $"{Disk} has {disk.LengthBytes} bytes, the replica's state says {spec.SizeBytes}");
    }
}
