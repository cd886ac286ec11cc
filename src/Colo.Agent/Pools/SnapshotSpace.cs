namespace Colo.Agent.Pools;

/// <summary>The snapshots' part of a pool. All sizes are 0 in a pool without snapshots.</summary>
/// <param name="RoomBytes">The space by which snapshots can grow. Negative if they have more than their part.</param>
/// <param name="HeadroomBytes">The room that is kept for the growth of existing snapshots. New snapshots and copies must leave it.</param>
/// <param name="WithheldBytes">All space that is neither reserved for a volume nor available for a new one.</param>
public readonly record struct SnapshotSpace(long UsedBytes, long RoomBytes, long HeadroomBytes, long WithheldBytes)
{
    /// <summary>Writes that a snapshot must save fail now or soon.</summary>
    public bool IsNearlyExhausted { get; init; }

    /// <summary>The reservations would not fit even without snapshots. Those then get half of the free space.</summary>
    public bool IsOvercommitted { get; init; }
}
