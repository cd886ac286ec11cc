using Colo.Contracts;

namespace Colo.Backup.Checks;

/// <summary>The results of one repository's checks, in memory. After a restart, it is checked again. Thread-safe.</summary>
internal sealed class RepositoryHealth
{
    /// <summary>All snapshots of a volume repeat a demand until each has its answer.</summary>
    private const int MaxAnswers = 128;

    private readonly Lock gate = new();
    private readonly OrderedDictionary<string, BackupFailure?> answers = new(StringComparer.Ordinal);

    /// <summary>The backups that callers have named. One that a later check does not find is lost.</summary>
    private readonly HashSet<string> expected = new(StringComparer.Ordinal);

    private Verdict? verdict;
    private DateTimeOffset judgedAt;
    private int doubts, judgedDoubts;

    /// <summary>The number of the last period whose share was read.</summary>
    public long? ReadPeriod { get; set; }

    public long AskedAt { get; set; }

    /// <param name="backup">May be empty.</param>
    /// <returns>True if the verdict is current, and covers this backup.</returns>
    public bool Expect(string backup)
    {
        lock (gate)
        {
            expected.UnionWith(backup.Length > 0 ? [backup] : []);
            return doubts == judgedDoubts && verdict is not null && (backup.Length == 0 || verdict.Backups.ContainsKey(backup));
        }
    }

    /// <summary>Causes a new verdict, unless this backup is known to be damaged.</summary>
    public void Doubt(string backup = "")
    {
        lock (gate)
        {
            doubts += verdict?.Backups.GetValueOrDefault(backup) is null or { Cause.Reason: UnreadableBlocks.Reason } ? 1 : 0;
        }
    }

    /// <summary>An upload has ended. It may have healed other backups too.</summary>
    public void Stored(string backup, BackupDamage? gaps)
    {
        lock (gate)
        {
            doubts += verdict is { IsClean: false } ? 1 : 0;
            verdict?.Backups[backup] = gaps;
        }
    }

    /// <summary>The caller must be the only writer of the repository, so that no upload ends meanwhile.</summary>
    /// <param name="read">Returns the verdict, and the cause for each expected backup that it lacks.</param>
    public async Task JudgeAsync(Func<Task<(Verdict, BackupException)>> read, TimeProvider time)
    {
        string[] named;
        int seen;
        lock (gate)
        {
            (named, seen) = ([.. expected], doubts);
        }

        (Verdict found, BackupException absent) = await read();
        Array.ForEach(named, backup => found.Backups.TryAdd(backup, Verdict.Lost(absent)));
        lock (gate)
        {
            (verdict, judgedAt, judgedDoubts) = (found, time.GetUtcNow(), seen);
        }
    }

    /// <summary>A backup that was deleted on purpose is not lost.</summary>
    public void Forget(string backup)
    {
        lock (gate)
        {
            expected.Remove(backup);
            verdict?.Backups.TryRemove(backup, out _);
        }
    }

    public void Answer(string demand, BackupFailure? failure)
    {
        lock (gate)
        {
            answers[demand] = failure;
            if (answers.Count > MaxAnswers)
            {
                answers.RemoveAt(0);
            }
        }
    }

    public bool TryGetAnswer(string demand, out BackupFailure? failure)
    {
        lock (gate)
        {
            return answers.TryGetValue(demand, out failure);
        }
    }

    public CheckBackupReply Describe(string backup)
    {
        lock (gate)
        {
            BackupDamage? damage = null;
            return verdict is null || (backup.Length > 0 && !verdict.Backups.TryGetValue(backup, out damage)) ? new() : new()
            {
                CheckedUnixMilliseconds = judgedAt.ToUnixTimeMilliseconds(),
                Damage = damage,
                Failure = verdict.Mixed is { } mixed ? BackupException.Describe(mixed)
                    : verdict.Defects is [string first, .. { Count: int more }]
                    ? BackupException.Describe(BackupException.Damaged(more > 0 ? $"{first}, and {more} more files" : first))
                    : null,
            };
        }
    }
}
