using Colo.Contracts;

namespace Colo.Agent.Pools;

/// <summary>Divides the space of a pool at one moment. Snapshots answer only for a shortage that they cause. Does no I/O.</summary>
internal sealed class SnapshotBudget
{
    /// <summary>The margin covers metadata, saves in flight, and the batch that the removal of a snapshot moves.</summary>
    private const long MaxMarginBytes = 1L << 30;
    private const int MarginDivisor = 20;

    /// <summary>The headroom is at most a tenth of the pool. Otherwise a volume that fills half of it would get no snapshot.</summary>
    private const int HeadroomDivisor = 10;

    /// <summary>Other files take more than a twentieth of a shared filesystem.</summary>
    private const int SharedDivisor = 20;

    /// <summary>A layer's table has 16 bytes for each 16 KiB of the disk.</summary>
    private const int TableDivisor = 1024;

    private readonly string usage;

    /// <param name="occupiedBytes">The space of all files, also those of other programs.</param>
    /// <param name="expiringBytes">Set-aside copies. They are deleted when the volumes need their space.</param>
    /// <param name="isThin">A thin pool keeps no space for the unwritten parts of its volumes.</param>
    /// <param name="keptBytes">See <see cref="KubeletDisk"/>. It refuses new snapshots and copies, but no write.</param>
    public SnapshotBudget(
        IReadOnlyList<Reservation> copies, long totalBytes, long freeBytes, long occupiedBytes, long expiringBytes = 0, bool isThin = false,
        long keptBytes = 0)
    {
        Reservation[] layered = [.. copies.Where(copy => copy.HasLayers)];
        long used = copies.Sum(copy => copy.SnapshotBytes), data = layered.Sum(copy => copy.DataBytes);
        long reserved = copies.Sum(copy => copy.ReservedBytes), unwritten = copies.Sum(copy => copy.UnwrittenBytes);
        long other = Math.Max(0, occupiedBytes - expiringBytes - used - (reserved - unwritten));
        UsableBytes = freeBytes - Math.Min(MaxMarginBytes, totalBytes / MarginDivisor);
        long uncovered = isThin ? 0 : Math.Max(0, unwritten - expiringBytes);
        long room = UsableBytes - keptBytes - uncovered - layered.Sum(copy => copy.DiskBytes / TableDivisor);

        // Only the newest layer grows, and holes take no space in it.
        long maxHeadroom = totalBytes / HeadroomDivisor, headroom = Math.Min(data, maxHeadroom);
        foreach (Reservation copy in layered)
        {
            // A temporary snapshot is accepted with half of the headroom.
            double part = maxHeadroom * ((double)copy.DataBytes / Math.Max(1, data));
            OwedBytes[copy.Uid] = (long)Math.Clamp((copy.IsGrowingTemporary ? part / 2 : part) - copy.GrowingBytes, 0, copy.DataBytes);
        }

        // Neither sum changes when snapshots grow, so they cannot overcommit a pool.
        bool isOvercommitted = !isThin
            && (freeBytes + used < uncovered || (other > totalBytes / SharedDivisor && room + keptBytes + used < headroom));
        long withheld = isOvercommitted || isThin ? used + headroom : totalBytes - reserved - (room - headroom);
        RoomForSavesBytes = isOvercommitted ? Math.Max(room + keptBytes, (UsableBytes - used) / 2) : room + keptBytes;
        room = isOvercommitted ? Math.Max(room, (UsableBytes - keptBytes - used) / 2) : room;
        SnapshotSpace space = layered.Length > 0 ? new(used, room, headroom, withheld) : default;
        Space = space with
        {
            WithheldBytes = keptBytes > 0 && !isThin
                ? Math.Max(space.WithheldBytes, totalBytes - reserved - (freeBytes - keptBytes - uncovered))
                : space.WithheldBytes,
            IsOvercommitted = isOvercommitted,
            IsNearlyExhausted = layered.Length > 0 && Math.Min(UsableBytes, Math.Max(room, OwedBytes.Values.Sum())) < headroom / 10,
        };
        usage = $"{Display(freeBytes)} is free, "
            + (isThin ? "" : $"its volumes have reserved {Display(unwritten)} that they have not written yet, ")
            + (keptBytes > 0 ? $"the kubelet needs {Display(keptBytes)}, " : "")
            + $"and other files take {Display(other)}";
    }

    public SnapshotSpace Space { get; }

    /// <summary>The room, and the space that is kept for the kubelet.</summary>
    public long RoomForSavesBytes { get; }

    /// <summary>The free space less the margin.</summary>
    public long UsableBytes { get; }

    /// <summary>By UID, the rest of a replica's part of the headroom. Nothing that came after its snapshot can reserve it.</summary>
    public Dictionary<string, long> OwedBytes { get; } = new(StringComparer.Ordinal);

    /// <summary>The cause and the remedy, or null if there is that much room.</summary>
    public string? Shortage(long roomBytes)
    {
        long lacking = roomBytes - Space.RoomBytes;
        return lacking <= 0 ? null
            : $"It lacks {Display(Space.IsOvercommitted ? 2 * lacking : lacking)}: {usage}. Snapshots take {Display(Space.UsedBytes)}. "
                + (Space.UsedBytes >= lacking ? "Delete snapshots" : "Move or delete volumes, remove other files") + ", or grow the pool";
    }

    private static string Display(long bytes) => new ByteQuantity(bytes).ToDisplayString();
}
