using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Linux;
using Colo.Replication;

namespace Colo.Agent.Pools;

/// <summary>
/// Keeps the snapshots of a pool out of the space that its volumes have reserved but not written yet. A write to a disk turns reserved
/// space into used space, so it leaves the room as it is. Only layers are therefore counted between two measurements.
/// </summary>
internal sealed class PoolSpace(string name, string directory)
{
    /// <summary>The margin covers metadata, saves in flight, and the batch that the removal of a snapshot moves.</summary>
    private const long MaxMarginBytes = 1L << 30;
    private const int MarginDivisor = 20;

    /// <summary>The headroom is at most a tenth of the pool. Otherwise a volume that fills half of it would get no snapshot.</summary>
    private const int HeadroomDivisor = 10;

    /// <summary>A layer's table has 16 bytes for each 16 KiB of the disk.</summary>
    private const int TableDivisor = 1024;

    private readonly Lock guard = new();
    private readonly Lock measuring = new();
    private Task refreshing = Task.CompletedTask;

    /// <summary>The sum of all saves so far. It may grow up to <see cref="limitBytes"/>.</summary>
    private long takenBytes;
    private long limitBytes;
    private long headroomBytes;

    /// <summary>By UID, the room that a replica must leave to the snapshots of the others.</summary>
    private Dictionary<string, long> withheldBytes = [];

    public Func<IReadOnlyList<Reservation>> Reservations { get; set; } = () => [];

    public ILayerRoom RoomOf(string uid) => new Room(this, uid);

    /// <summary>Blocks while the disk hangs.</summary>
    /// <param name="candidate">The UID of a replica that counts as having snapshots.</param>
    public SnapshotSpace Measure(string? candidate = null)
    {
        lock (measuring)
        {
            long takenBefore = Volatile.Read(ref takenBytes);
            Reservation[] copies = [.. Reservations().Select(copy => copy.Uid == candidate ? copy with { HasLayers = true } : copy)];
            List<(Reservation Copy, long DataBytes)> layered = [];
            SnapshotSpace space = Array.Exists(copies, copy => copy.HasLayers) ? SpaceBeside(copies, layered) : default;
            Dictionary<string, long> withheld = Withhold(space, layered);
            lock (guard)
            {
                (limitBytes, headroomBytes, withheldBytes) = (takenBefore + space.RoomBytes, space.HeadroomBytes, withheld);
            }

            return space;
        }
    }

    /// <summary>
    /// Each replica keeps its part of the headroom while its snapshots are below their share of the space. So the volume that has taken
    /// the room runs out first.
    /// </summary>
    private static Dictionary<string, long> Withhold(SnapshotSpace space, List<(Reservation Copy, long DataBytes)> layered)
    {
        double allData = Math.Max(1, layered.Sum(one => one.DataBytes)), allDisks = Math.Max(1, layered.Sum(one => one.Copy.DiskBytes));
        long KeptFor((Reservation Copy, long DataBytes) one) => (long)Math.Clamp(
            ((space.RoomBytes + space.UsedBytes) * (one.Copy.DiskBytes / allDisks)) - one.Copy.SnapshotBytes,
            0,
            space.HeadroomBytes * (one.DataBytes / allData));

        long allKept = Math.Min(layered.Sum(KeptFor), space.RoomBytes);
        return layered.DistinctBy(one => one.Copy.Uid, StringComparer.Ordinal)
            .ToDictionary(one => one.Copy.Uid, one => Math.Max(0, allKept - KeptFor(one)), StringComparer.Ordinal);
    }

    /// <param name="layered">Receives the replicas that have snapshots.</param>
    private SnapshotSpace SpaceBeside(Reservation[] copies, List<(Reservation Copy, long DataBytes)> layered)
    {
        long unwrittenBytes = 0;
        foreach (Reservation copy in copies)
        {
            (long diskBytes, long bufferBytes) = WrittenBy(copy);
            unwrittenBytes += Math.Max(0, copy.DiskBytes - diskBytes) + Math.Max(0, copy.BufferBytes - bufferBytes);
            unwrittenBytes += copy.HasLayers ? copy.DiskBytes / TableDivisor : 0;

            // Only the newest layer grows, and holes take no space in it.
            layered.AddRange(copy.HasLayers ? [(copy, diskBytes)] : []);
        }

        // The free space is read last, so that a write in between makes the room smaller and not larger.
        DriveInfo drive = new(directory);
        long total = drive.TotalSize;
        long room = drive.AvailableFreeSpace - unwrittenBytes - Math.Min(MaxMarginBytes, total / MarginDivisor);
        long headroom = Math.Min(layered.Sum(one => one.DataBytes), total / HeadroomDivisor);
        long reserved = copies.Sum(copy => copy.DiskBytes + copy.BufferBytes);
        return new(copies.Sum(copy => copy.SnapshotBytes), room, headroom, total - reserved - (room - headroom));
    }

    private (long DiskBytes, long BufferBytes) WrittenBy(Reservation copy)
    {
        string replica = Path.Combine(directory, copy.Uid), buffer = ReplicaFiles.BufferIn(replica);
        try
        {
            string[] buffers = copy.BufferBytes > 0 && Directory.Exists(buffer) ? Directory.GetFiles(buffer) : [];
            return (Paths.AllocatedBytes(ReplicaFiles.DiskIn(replica)), buffers.Sum(Paths.AllocatedBytes));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // A damaged replica does not grow, and must not stop the writes of the others.
            return (copy.DiskBytes, copy.BufferBytes);
        }
    }

    private bool TryTake(string uid, long bytes)
    {
        lock (guard)
        {
            bool fits = takenBytes + bytes <= limitBytes - withheldBytes.GetValueOrDefault(uid);
            takenBytes += fits ? bytes : 0;
            return fits;
        }
    }

    /// <summary>A deletion may have made room. Concurrent writes share one measurement.</summary>
    private async ValueTask<bool> MeasureAndTryTakeAsync(string uid, long bytes)
    {
        Task refreshed;
        lock (guard)
        {
            refreshed = refreshing = refreshing.IsCompleted ? FileThread.RunAsync(() => Measure(uid)) : refreshing;
        }

        await refreshed.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        // If the pool has failed, the write itself returns the right error.
        return refreshed.IsFaulted || TryTake(uid, bytes);
    }

    /// <summary>A fetch may use half of the headroom, so that an equal pool can take the snapshots that another one has accepted.</summary>
    private Task RequireForFetchAsync(string uid)
    {
        lock (guard)
        {
            return limitBytes - takenBytes > headroomBytes / 2 ? Task.CompletedTask : RequireAsync(uid, headroomDivisor: 2);
        }
    }

    private async Task RequireAsync(string uid, int headroomDivisor)
    {
        SnapshotSpace space = await FileThread.RunAsync(() => Measure(uid));
        if ((space.HeadroomBytes / headroomDivisor) - space.RoomBytes is > 0 and var lackingBytes)
        {
            throw new VolumeFaultException(
                VolumeFaultKind.Exhausted,
                $"the pool {name} has no room for another snapshot. It lacks {new ByteQuantity(lackingBytes).ToDisplayString()} beside "
                + $"the space that its volumes have reserved. Snapshots take {new ByteQuantity(space.UsedBytes).ToDisplayString()}. "
                + "Delete snapshots, or grow the pool");
        }
    }

    private sealed class Room(PoolSpace pool, string uid) : ILayerRoom
    {
        public ValueTask<bool> TryTakeAsync(long bytes) => pool.TryTake(uid, bytes) ? new(true) : pool.MeasureAndTryTakeAsync(uid, bytes);

        public Task RequireForSnapshotAsync() => pool.RequireAsync(uid, headroomDivisor: 1);

        public Task RequireForFetchAsync() => pool.RequireForFetchAsync(uid);
    }
}
