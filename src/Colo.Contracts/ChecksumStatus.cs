namespace Colo.Contracts;

public sealed record ChecksumStatus
{
    /// <summary>Share of the disk in which damage is detected, from 0 to 100. It is 0 with an older agent.</summary>
    public int CoveredPercent { get; init; }

    /// <summary>Size of the blocks (4Ki each) that this copy is known to be unable to read.</summary>
    public long DamagedBytes { get; init; }

    /// <summary>The first 16 ranges of those blocks. Absent if there are none.</summary>
    public IReadOnlyList<DamagedRange>? Damaged { get; init; }

    /// <summary>Number of damaged blocks of this copy that were repaired or overwritten.</summary>
    public long RepairedBlocks { get; init; }
}

public sealed record DamagedRange
{
    /// <summary>Distance from the start of the volume.</summary>
    public long OffsetBytes { get; init; }

    /// <summary>Length of the range.</summary>
    public long LengthBytes { get; init; }
}
