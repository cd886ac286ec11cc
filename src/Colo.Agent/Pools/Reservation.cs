namespace Colo.Agent.Pools;

/// <summary>The reserved and the used space of one replica in its pool.</summary>
/// <param name="BufferBytes">0 if its buffer is in memory.</param>
internal sealed record Reservation(string Uid, long DiskBytes, long BufferBytes, bool HasLayers)
{
    /// <summary>The space of the layer that gets the old content of each write.</summary>
    public long GrowingBytes { get; init; }

    public bool IsGrowingTemporary { get; init; }

    public long SnapshotBytes { get; init; }

    public long DataBytes { get; init; }

    public long BufferedBytes { get; init; }

    /// <summary>The largest size of disk.sums.</summary>
    public long ChecksumBytes { get; init; }

    public long UsedChecksumBytes { get; init; }

    public long ReservedBytes => DiskBytes + BufferBytes + ChecksumBytes;

    public long UnwrittenBytes =>
        Math.Max(0, DiskBytes - DataBytes) + Math.Max(0, BufferBytes - BufferedBytes) + Math.Max(0, ChecksumBytes - UsedChecksumBytes);
}
