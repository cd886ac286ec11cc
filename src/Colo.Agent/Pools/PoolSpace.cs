using Colo.Linux;
using Colo.Replication;

namespace Colo.Agent.Pools;

/// <summary>
/// Holds the snapshots of a pool to their <see cref="SnapshotBudget"/>. A write to a disk only turns reserved space into used space,
/// so only layers are counted between two measurements.
/// </summary>
internal sealed class PoolSpace(string name, string directory, bool isThin = false)
{
    /// <summary>Each change of a copy's data is reported to the operator, so it counts in steps of this size.</summary>
    private const long DataStepBytes = 32 << 20;

    private readonly Lock guard = new();
    private readonly Lock measuring = new();

    /// <summary>By UID, the size of the last save, if that was refused and still does not fit.</summary>
    private readonly Dictionary<string, long> refusedBytes = new(StringComparer.Ordinal);
    private Task refreshing = Task.CompletedTask;

    /// <summary>The sum of all saves so far. It may grow up to <see cref="limitBytes"/>.</summary>
    private long takenBytes;
    private long limitBytes;
    private long headroomBytes;

    /// <summary>The limit for saves that are owed.</summary>
    private long hardLimitBytes;
    private long allOwedBytes;
    private Dictionary<string, long> owedBytes = [];
    private volatile Dictionary<string, long> dataBytes = [];

    public Func<IReadOnlyList<Reservation>> Reservations { get; set; } = () => [];

    /// <summary>See <see cref="KubeletDisk"/>. Each probe sets it.</summary>
    public long KeptBytes { get; set; }

    public ILayerRoom RoomOf(string uid) => new Room(this, uid);

    /// <summary>The space that a copy's disk took at the last measurement. 0 unless the pool is thin.</summary>
    public long DataBytesOf(string uid) => (dataBytes.GetValueOrDefault(uid) + DataStepBytes - 1) / DataStepBytes * DataStepBytes;

    /// <summary>Blocks while the disk hangs.</summary>
    public SnapshotSpace Measure()
    {
        SnapshotSpace space = MeasureFor(candidate: null).Space;
        lock (guard)
        {
            return refusedBytes.Count > 0 ? space with { IsNearlyExhausted = true } : space;
        }
    }

    /// <param name="candidate">The UID of a replica that counts as having snapshots.</param>
    private SnapshotBudget MeasureFor(string? candidate)
    {
        lock (measuring)
        {
            long takenBefore = Volatile.Read(ref takenBytes);
            Reservation[] copies = [.. Reservations().Select(copy => copy.Uid == candidate ? copy with { HasLayers = true } : copy)];
            DriveInfo drive = new(directory);
            bool isAmple = !isThin && KeptBytes == 0 && !Array.Exists(copies, copy => copy.HasLayers)
                && copies.Sum(copy => copy.UnwrittenBytes) <= drive.AvailableFreeSpace;
            copies = isAmple ? [] : [.. copies.Select(WithUsage)];
            dataBytes = isThin ? copies.ToDictionary(copy => copy.Uid, copy => copy.DataBytes, StringComparer.Ordinal) : dataBytes;
            long expiringBytes = isAmple ? 0 : SetAsideReplicas.ExpiringBytes(directory);

            // The free space is read last, so that a write in between makes the room smaller and not larger.
            SnapshotBudget budget = new(
                copies, drive.TotalSize, drive.AvailableFreeSpace, drive.TotalSize - drive.TotalFreeSpace, expiringBytes, isThin,
                KeptBytes);
            lock (guard)
            {
                (limitBytes, hardLimitBytes) = (takenBefore + budget.RoomForSavesBytes, takenBefore + budget.UsableBytes);
                (headroomBytes, owedBytes, allOwedBytes) = (budget.Space.HeadroomBytes, budget.OwedBytes, budget.OwedBytes.Values.Sum());
                foreach (string uid in refusedBytes.Keys.Where(id => !owedBytes.ContainsKey(id) || Fits(id, refusedBytes[id])).ToArray())
                {
                    refusedBytes.Remove(uid);
                }
            }

            return budget;
        }
    }

    private Reservation WithUsage(Reservation copy)
    {
        string replica = Path.Combine(directory, copy.Uid);
        static long BytesIn(string folder) => Directory.Exists(folder) ? Directory.GetFiles(folder).Sum(Paths.AllocatedBytes) : 0;
        try
        {
            return copy with
            {
                DataBytes = Paths.AllocatedBytes(PoolLayout.DiskIn(replica)),
                UsedChecksumBytes = Paths.AllocatedBytes(PoolLayout.ChecksumsIn(replica)),
                BufferedBytes = copy.BufferBytes > 0 ? BytesIn(PoolLayout.BufferIn(replica)) : 0,

                // Layers that are not open must not count as other programs' files.
                SnapshotBytes = copy.HasLayers ? PoolLayout.LayersIn(replica).Sum(Paths.AllocatedBytes) : 0,
            };
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // A damaged replica does not grow, and must not stop the writes of the others.
            return copy with { DataBytes = copy.DiskBytes, BufferedBytes = copy.BufferBytes, UsedChecksumBytes = copy.ChecksumBytes };
        }
    }

    private bool Fits(string uid, long bytes)
    {
        lock (guard)
        {
            long owed = owedBytes.GetValueOrDefault(uid);
            return takenBytes + bytes <= (bytes <= owed ? hardLimitBytes : limitBytes - (allOwedBytes - owed));
        }
    }

    private bool TryTake(string uid, long bytes, bool isLastTry = false)
    {
        lock (guard)
        {
            if (!Fits(uid, bytes))
            {
                if (isLastTry)
                {
                    refusedBytes[uid] = bytes;
                }

                return false;
            }

            long owed = owedBytes.GetValueOrDefault(uid), paid = Math.Min(owed, bytes);
            (takenBytes, allOwedBytes, owedBytes[uid]) = (takenBytes + bytes, allOwedBytes - paid, owed - paid);
            refusedBytes.Remove(uid);
            return true;
        }
    }

    private bool HasRefused(string uid)
    {
        lock (guard)
        {
            return refusedBytes.ContainsKey(uid);
        }
    }

    /// <summary>A deletion may have made room. Concurrent writes share one measurement, but the first may be older than a write.</summary>
    private async ValueTask<bool> MeasureAndTryTakeAsync(string uid, long bytes, bool isLastTry = false)
    {
        Task refreshed;
        lock (guard)
        {
            refreshed = refreshing = refreshing.IsCompleted ? FileThread.RunAsync(() => MeasureFor(uid)) : refreshing;
        }

        await refreshed.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        // If the pool has failed, the write itself returns the right error.
        return refreshed.IsFaulted || TryTake(uid, bytes, isLastTry)
            || (!isLastTry && await MeasureAndTryTakeAsync(uid, bytes, isLastTry: true));
    }

    /// <summary>A fetch may use half of the headroom, so that an equal pool can take the snapshots that another one has accepted.</summary>
    private Task RequireForFetchAsync(string uid)
    {
        lock (guard)
        {
            return limitBytes - KeptBytes - takenBytes > headroomBytes / 2 ? Task.CompletedTask : RequireAsync(uid, headroomDivisor: 2);
        }
    }

    private async Task RequireAsync(string uid, int headroomDivisor)
    {
        SnapshotBudget budget = await FileThread.RunAsync(() => MeasureFor(uid));
        if (budget.Shortage(budget.Space.HeadroomBytes / headroomDivisor) is { } shortage)
        {
            throw new VolumeFaultException(VolumeFaultKind.Exhausted, $"the pool {name} has no room for a new snapshot. {shortage}");
        }
    }

    private sealed class Room(PoolSpace pool, string uid) : ILayerRoom
    {
        public bool IsExhausted => pool.HasRefused(uid);

        public ValueTask<bool> TryTakeAsync(long bytes) => pool.TryTake(uid, bytes) ? new(true) : pool.MeasureAndTryTakeAsync(uid, bytes);

        public Task RequireForSnapshotAsync() => pool.RequireAsync(uid, headroomDivisor: 1);

        public Task RequireForFetchAsync() => pool.RequireForFetchAsync(uid);
    }
}
