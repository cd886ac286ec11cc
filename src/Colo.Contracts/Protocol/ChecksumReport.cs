namespace Colo.Contracts;

public sealed partial class ChecksumReport
{
    /// <summary>The limit of <see cref="Damaged"/>.</summary>
    public const int MaxRanges = 16;

    /// <summary>Rounds down, so that 100 means the whole disk.</summary>
    public int CoveredPercentOf(long sizeBytes) => sizeBytes > 0 ? (int)(100 * Math.Clamp(CoveredBytes, 0, sizeBytes) / sizeBytes) : 0;
}
