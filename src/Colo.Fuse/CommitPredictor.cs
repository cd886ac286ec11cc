namespace Colo.Fuse;

/// <summary>
/// Lets a commit reach the disks in one round trip. A log commits with one write and a flush, and a loop device also splits a FUA write
/// that way. If a write is likely to be such a commit, it gets FUA. The flush after it then has nothing left to do. Thread-safe.
/// </summary>
/// <remarks>A wrong guess costs one FUA write. It is safe as long as every change passes through this class.</remarks>
public sealed class CommitPredictor
{
    /// <summary>The second and the fourth last flush. A journal alternates between many blocks and one commit record.</summary>
    private const int CommitPattern = 0b1010;

    /// <summary>A larger write is likely to be the first piece of a longer one.</summary>
    private const int MaxCommitBytes = 64 << 10;

    private const long None = -1;

    private readonly Lock gate = new();

    /// <summary>One bit for each recent flush, set if exactly one change came before it.</summary>
    private int history;
    private int running;

    /// <summary>The number of the last change that has begun.</summary>
    private long last;
    private long lastAtFlush;

    /// <summary>All changes up to this one are durable. Those of an earlier process count as change 0.</summary>
    private long durable = None;

    /// <summary>The last commit, until its flush arrives.</summary>
    private long committed = None;

    /// <param name="writeBytes">Null for a change that is not a write.</param>
    /// <returns>The number of a commit, which the caller must write with FUA. Null for any other change.</returns>
    public long? BeginChange(int? writeBytes)
    {
        lock (gate)
        {
            bool isLikely = last == lastAtFlush && (history & CommitPattern) == CommitPattern && writeBytes <= MaxCommitBytes;
            bool isAllDurable = durable == last;
            (last, running) = (last + 1, running + 1);
            return isLikely && isAllDurable ? last : null;
        }
    }

    public void EndChange(long? commit, bool hasSucceeded)
    {
        lock (gate)
        {
            running--;
            if (hasSucceeded && commit == durable + 1)
            {
                committed = ++durable;
            }
        }
    }

    /// <param name="covered">For <see cref="EndFlush"/>. Null while a change runs, because a flush covers only completed ones.</param>
    /// <returns>False if the flush succeeds without reaching the disk.</returns>
    public bool BeginFlush(out long? covered)
    {
        lock (gate)
        {
            bool isNeeded = committed != last;
            history = last == lastAtFlush ? history : (history << 1) | (last == lastAtFlush + 1 ? 1 : 0);
            (lastAtFlush, committed) = (last, None);
            covered = isNeeded && running == 0 ? last : null;
            return isNeeded;
        }
    }

    public void EndFlush(long? covered, bool hasSucceeded)
    {
        lock (gate)
        {
            (durable, committed) = hasSucceeded ? (Math.Max(durable, covered ?? None), committed) : (None, None);
        }
    }
}
