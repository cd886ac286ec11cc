using Colo.Blocks;

namespace Colo.Replication;

/// <summary>The state that outlasts the resyncs of one primary.</summary>
internal sealed class Resyncs(PrimaryContext context, OwnDisk disk, Verifies verifies)
{
    /// <summary>
    /// Ranges whose comparison has failed since the last complete resync. A bad sector can block the secondary's disk until it is detached.
    /// The next resync must overwrite that sector without reading it, or every resync would end there.
    /// </summary>
    private DirtyBitmap? notComparable;

    public PrimaryContext Context => context;

    public OwnDisk Disk => disk;

    public ResyncLimit Limit { get; } = new(context.Options.ResyncSettings.MaxBytesPerSecond);

    public bool MayCompare(BlockRange range) => notComparable?.IsAnySet(range) != true && verifies.Last?.LateRange?.Overlaps(range) != true;

    public void NoteFailedComparison(BlockRange range) =>
        LazyInitializer.EnsureInitialized(ref notComparable, () => new(disk.Device.LengthBytes, grainBytes: 64 << 10)).Set(range);

    public void ForgetFailedComparisons() => notComparable = null;
}
