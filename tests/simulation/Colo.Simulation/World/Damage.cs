namespace Colo.Simulation.World;

/// <summary>
/// The silent damage of a <see cref="Medium"/>. Only the product's reads see it. The medium keeps the right content, for the checks.
/// </summary>
internal sealed class Damage
{
    /// <summary>The wrong content of each sector.</summary>
    private readonly Dictionary<int, byte[]> cached = [], stable = [];

    /// <summary>The blocks that the product may report. Each has the open disk that has since written all of it, if any.</summary>
    public Dictionary<int, object?> Suspects { get; } = [];

    /// <summary>The blocks whose mark of damage must be durable.</summary>
    public HashSet<int> Marked { get; } = [];

    /// <summary>The blocks that may have lost their checksum in an I/O error.</summary>
    public HashSet<int> Unchecked { get; } = [];

    /// <summary>The suspect blocks whose right content no checksum describes.</summary>
    public HashSet<int> PartlyWritten { get; } = [];

    /// <summary>When each of those was written on a primary, and the link that it had then.</summary>
    public Dictionary<int, (TimeSpan Since, string Link)> AwaitsRepair { get; } = [];

    public bool IsEmpty => stable.Count == 0;

    public void Add(int sector, ReadOnlySpan<byte> wrong) => cached[sector] = stable[sector] = wrong.ToArray();

    public bool IsVisible(int block) => cached.Count > 0 && Medium.SectorsOf(block).Any(cached.ContainsKey);

    public bool IsStored(int block) => Medium.SectorsOf(block).Any(stable.ContainsKey);

    /// <summary>True if the damage returns when the page cache is lost.</summary>
    public bool IsOverwritten(int sector) => stable.Count > cached.Count && stable.ContainsKey(sector) && !cached.ContainsKey(sector);

    public void Apply(long offsetBytes, Span<byte> read)
    {
        foreach ((int sector, byte[] wrong) in cached)
        {
            long at = ((long)sector * Medium.SectorBytes) - offsetBytes;
            if (at >= 0 && at < read.Length)
            {
                wrong.CopyTo(read[(int)at..]);
            }
        }
    }

    public void Overwrite(int sector) => cached.Remove(sector);

    public void MakeDurable(int sector) => _ = IsOverwritten(sector) && stable.Remove(sector);

    public void Revert(int sector) => _ = IsOverwritten(sector) && cached.TryAdd(sector, stable[sector]);

    /// <summary>Returns true if any block was damaged.</summary>
    public bool Undo(Func<int, bool> isWanted)
    {
        int[] sectors = [.. stable.Keys.Where(sector => isWanted(sector / Medium.BlockSectors))];
        Array.ForEach(sectors, sector => _ = cached.Remove(sector) | stable.Remove(sector));
        return sectors.Length > 0;
    }
}
