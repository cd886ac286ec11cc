using Colo.Blocks;
using Colo.Contracts;
using static Colo.Replication.LayerLayout;

namespace Colo.Replication;

/// <summary>One snapshot in the chain of a <see cref="LayeredDisk"/>, which alone changes it.</summary>
internal sealed class Layer(SnapshotIdentity snapshot, SnapshotStage stage)
{
    /// <summary>A guest's flush may wait for the flush of so many grains that a merge or a fetch has saved.</summary>
    public const int GrainsPerFlush = 256;

    public static readonly TimeSpan RetryPause = TimeSpan.FromSeconds(5);

    private volatile SnapshotStage stage = stage;

    public SnapshotIdentity Snapshot { get; } = snapshot;

    public string Id => Snapshot.Id;

    public long LengthBytes => Snapshot.SizeBytes;

    public SnapshotStage Stage { get => stage; set => stage = value; }

    /// <summary>Null until it is opened. Only the newest layer is opened before the disk serves.</summary>
    public LayerFile? File { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Why it cannot be opened, fetched, repaired or removed now. Empty if nothing has failed.</summary>
    public string Failure { get; set; } = "";

    /// <summary>The grains that the last repair could not get, and the nodes that it has asked.</summary>
    public UnrepairedGrains? Unrepaired { get; set; }

    /// <summary>Space that the disk gained after a snapshot is no part of it.</summary>
    public BlockRange Within(BlockRange range) => BlockRange.FromTo(Math.Min(range.Offset, LengthBytes), Math.Min(range.End, LengthBytes));

    public bool HasDurably(BlockRange range) => File!.Durable.IsAllSet(Within(range));

    public DirtyBitmap BitmapOf(IEnumerable<long> grains)
    {
        DirtyBitmap bitmap = new(LengthBytes, GrainBytes);
        foreach (long grain in grains)
        {
            bitmap.Set(Within(new(grain * GrainBytes, 1)));
        }

        return bitmap;
    }

    public StoredLayer ToStored(bool isComplete) => new(Id, Snapshot.Owner, Snapshot.TimeUnixMilliseconds, LengthBytes, isComplete);
}

/// <summary>A complete snapshot, as a fetch or a verify uses it. Requests fail with Shutdown after its removal.</summary>
internal interface IOpenSnapshot : IBlockDevice
{
    Layer Layer { get; }

    /// <summary>The numbers of its bad grains, also those that it reads from a newer layer.</summary>
    long[] Damage { get; }

    /// <summary>Marks the grains that it cannot read in the run.</summary>
    ValueTask<BlockStatus> ReadAsync(GrainRun run);

    /// <summary>Durably stores the run's readable grains. The older snapshots that lack them read them too.</summary>
    ValueTask<BlockStatus> ReplaceAsync(GrainRun run);
}

internal sealed record UnrepairedGrains(HashSet<long> Grains, IReadOnlyList<string> Nodes);
