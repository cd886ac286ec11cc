namespace Colo.Agent.Pools;

/// <summary>The snapshots' part of a pool. All values are 0 in a pool without snapshots.</summary>
/// <param name="RoomBytes">Free space that no volume has reserved, less a margin. Negative if the reservations do not fit.</param>
/// <param name="HeadroomBytes">The room that is kept for the growth of existing snapshots. New snapshots and copies must leave it.</param>
/// <param name="WithheldBytes">All space that is neither reserved for a volume nor available for a new one.</param>
public readonly record struct SnapshotSpace(long UsedBytes, long RoomBytes, long HeadroomBytes, long WithheldBytes)
{
    /// <summary>Writes that a snapshot must save fail now or soon. A failed write can leave a little room, so this is not 0.</summary>
    public bool IsNearlyExhausted => RoomBytes < HeadroomBytes / 10;
}
