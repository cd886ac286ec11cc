using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>One snapshot in the chain of a <see cref="LayeredDisk"/>, which alone changes it.</summary>
internal sealed class Layer(SnapshotIdentity snapshot, SnapshotStage stage)
{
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

    public StoredLayer ToStored(bool isComplete) => new(Id, Snapshot.Owner, Snapshot.TimeUnixMilliseconds, LengthBytes, isComplete);
}

internal sealed record UnrepairedGrains(HashSet<long> Grains, IReadOnlyList<string> Nodes);
