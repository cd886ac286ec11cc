namespace Colo.Contracts;

public sealed partial class PoolStatus
{
    public bool IsThin => CapacityBytes > 0;

    /// <summary>The sum of the sizes that new and growing copies may still get. It can be negative.</summary>
    /// <param name="takenBytes">At least <see cref="ProvisionedBytes"/>.</param>
    public long RoomAfter(long takenBytes) =>
        FreeBytes < MinFreeBytes ? 0 : IsThin ? CapacityBytes - takenBytes : Math.Min(FreeBytes, TotalBytes - takenBytes);
}
