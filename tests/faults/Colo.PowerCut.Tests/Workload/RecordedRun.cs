using Colo.Contracts;

namespace Colo.PowerCut.Tests;

/// <summary>A completed checkpoint and the last change that it contains.</summary>
public sealed record TakenCheckpoint(long ClosedEpoch, long LastChange);

/// <summary>A record that the test wrote outside the recording.</summary>
public sealed record WrittenRecord(long Acknowledged, VolumeRecord Record);

/// <summary>The events of a recording. All times come from one clock.</summary>
public sealed class RecordedRun(string root, long sizeBytes)
{
    public const string Uid = "cut";

    public string Root { get; } = root;

    /// <summary>The first one begins as the primary.</summary>
    public IReadOnlyList<string> Nodes { get; init; } = ["a", "b"];

    public long SizeBytes { get; } = sizeBytes;

    public DurabilityHistory History { get; } = new(sizeBytes / CrashImage.SectorBytes);

    public List<TakenCheckpoint> Checkpoints { get; } = [new(0, 0)];

    public List<WrittenRecord> Records { get; } = [];

    /// <summary>The time from which each node must have its replica.</summary>
    public Dictionary<string, long> Prepared { get; } = new(StringComparer.Ordinal);

    /// <summary>The time at which replication started.</summary>
    public long Started { get; set; } = long.MaxValue;

    /// <summary>The time at which the guest had ended, with all three copies in sync.</summary>
    public long Ended { get; set; } = long.MaxValue;

    /// <summary>The failover is to the last checkpoint.</summary>
    public bool CommitsBuffer { get; init; }

    /// <summary>Some writes are large enough to bypass the page cache.</summary>
    public bool HasLargeWrites { get; init; }

    /// <summary>The last change that was sent to the old primary.</summary>
    public long LastOfOldPrimary { get; set; }

    public long PromotionAsked { get; set; } = long.MaxValue;

    public long PromotionAnswered { get; set; } = long.MaxValue;

    /// <summary>The time at which the failover had committed its buffer.</summary>
    public long Committed { get; set; } = long.MaxValue;

    public RecordedFiles Files { get; private set; } = new([]);

    public SystemCallLog Log { get; private set; } = new([], []);

    public void Take(SystemCallLog log)
    {
        Log = log;
        Files = new([.. Nodes.Select(node => Path.Combine(Root, node)), TracedAgents.RecordsOf(Root)]);
        Files.Apply(log);
    }

    /// <summary>Both have their replicas, replication runs or ran, and a is the primary.</summary>
    public bool IsPair(int step) => TimeOf(step) >= Started && TimeOf(step) < Promoting;

    /// <summary>The time from which the record may name b as primary.</summary>
    private long Promoting => Records.Find(r => r.Record.Term > 1)?.Acknowledged ?? long.MaxValue;

    /// <summary>Returns the node that owns the file, or null.</summary>
    public string? NodeOf(string path) =>
        Nodes.FirstOrDefault(node => path.StartsWith(Path.Combine(Root, node) + "/", StringComparison.Ordinal));

    public long TimeOf(int step) => Log.StepTimes[step];
}
