namespace Colo.Qcow2;

/// <summary>
/// The sizes that follow from the cluster size and the kind of L2 entry. A grain is the unit of allocation: a subcluster if L2 entries are
/// extended, otherwise a cluster.
/// </summary>
internal sealed class Geometry(int clusterBits, bool extendedL2)
{
    /// <summary>L2 tables are cached in slices, so that scattered requests do not load tables of up to 2 MiB.</summary>
    private const int MaximumSliceBytes = 4096;

    /// <summary>log2 of the entries in an L2 table.</summary>
    private readonly int l2Bits = clusterBits - (extendedL2 ? 4 : 3);

    /// <summary>log2 of the entries in a slice.</summary>
    private readonly int sliceBits = int.Log2(Math.Min(1 << clusterBits, MaximumSliceBytes)) - (extendedL2 ? 4 : 3);

    public int ClusterBits => clusterBits;

    public int ClusterBytes { get; } = 1 << clusterBits;

    public bool ExtendedL2 => extendedL2;

    public int GrainsPerCluster { get; } = extendedL2 ? 32 : 1;

    public int GrainBits { get; } = extendedL2 ? clusterBits - 5 : clusterBits;

    public int GrainBytes => 1 << GrainBits;

    public int EntryWords { get; } = extendedL2 ? 2 : 1;

    public int EntryBytes => EntryWords * sizeof(ulong);

    public int SliceBytes { get; } = Math.Min(1 << clusterBits, MaximumSliceBytes);

    public int SliceEntries => 1 << sliceBits;

    public int SlicesPerTable => ClusterBytes / SliceBytes;

    public long OffsetInCluster(long offset) => offset & (ClusterBytes - 1);

    public long ClustersFor(long bytes) => (bytes >> clusterBits) + (OffsetInCluster(bytes) == 0 ? 0 : 1);

    public long L1EntriesFor(long diskBytes) => (ClustersFor(diskBytes) + (1L << l2Bits) - 1) >> l2Bits;

    public int L1Index(long diskOffset) => (int)(diskOffset >> (clusterBits + l2Bits));

    public long TableEnd(long diskOffset) => (L1Index(diskOffset) + 1L) << (clusterBits + l2Bits);

    public long SliceEnd(long diskOffset) => ((diskOffset >> (clusterBits + sliceBits)) + 1) << (clusterBits + sliceBits);

    public int SliceIndex(long diskOffset) => (int)(diskOffset >> (clusterBits + sliceBits)) & (SlicesPerTable - 1);

    public int EntryIndex(long diskOffset) => (int)(diskOffset >> clusterBits) & (SliceEntries - 1);

    /// <summary>The bits of the grains that [from, to) of a cluster touches.</summary>
    public uint GrainMask(long from, long to)
    {
        int first = (int)(from >> GrainBits);
        int end = (int)((to + GrainBytes - 1) >> GrainBits);
        return (uint)((1UL << end) - (1UL << first));
    }
}
