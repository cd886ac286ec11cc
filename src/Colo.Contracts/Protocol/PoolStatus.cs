namespace Colo.Contracts;

public sealed partial class PoolStatus
{
    /// <summary>A disk has one block of checksums for each 1,023 blocks. So they take this part of the space of both.</summary>
    private const int ChecksumDivisor = 1024;

    public bool IsThin => CapacityBytes > 0;

    /// <summary>The sum of the sizes that new and growing copies may still get, beside all checksums. It can be negative.</summary>
    /// <param name="takenBytes">At least <see cref="ProvisionedBytes"/>.</param>
    public long RoomAfter(long takenBytes) =>
        RoomAfter(takenBytes, FreeBytes - (FreeBytes / ChecksumDivisor), TotalBytes - (TotalBytes / ChecksumDivisor));

    /// <summary>The space that <see cref="RoomAfter(long)"/> keeps for checksums.</summary>
    public long ChecksumRoomAfter(long takenBytes) => RoomAfter(takenBytes, FreeBytes, TotalBytes) - RoomAfter(takenBytes);

    private long RoomAfter(long takenBytes, long freeBytes, long totalBytes) =>
        FreeBytes < MinFreeBytes ? 0 : IsThin ? CapacityBytes - takenBytes : Math.Min(freeBytes, totalBytes - takenBytes);
}
