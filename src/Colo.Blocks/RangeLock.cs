using System.Threading.Tasks.Sources;

namespace Colo.Blocks;

/// <summary>
/// An exclusive, non-reentrant lock on byte ranges. Overlapping ranges are granted in FIFO order, so a large one cannot starve.
/// </summary>
/// <remarks>A free range is acquired synchronously and without allocation. Waiters continue on the thread pool. The cost is linear in the
/// number of held and waiting ranges, which suits a few hundred requests in flight.</remarks>
public sealed class RangeLock
{
    private readonly Lock gate = new();
    private Entry? first;
    private Entry? last;
    private Entry? spare;

    /// <summary>Dispose the result exactly once to release the range.</summary>
    public ValueTask<Held> AcquireAsync(BlockRange range)
    {
        lock (gate)
        {
            Entry entry = Append(range);
            return entry.Blockers == 0 ? new(new Held(entry)) : entry.WaitAsync();
        }
    }

    public bool TryAcquire(BlockRange range, out Held held)
    {
        lock (gate)
        {
            if (CountOverlapping(range) > 0)
            {
                held = default;
                return false;
            }

            held = new Held(Append(range));
            return true;
        }
    }

    public void CopyTo(ICollection<BlockRange> ranges)
    {
        lock (gate)
        {
            for (Entry? entry = first; entry is not null; entry = entry.Next)
            {
                ranges.Add(entry.Range);
            }
        }
    }

    private Entry Append(BlockRange range)
    {
        Entry entry = spare ?? new Entry(this);
        spare = entry.Next;
        entry.Reuse(range, CountOverlapping(range), last);
        if (last is null)
        {
            first = entry;
        }
        else
        {
            last.Next = entry;
        }

        last = entry;
        return entry;
    }

    private int CountOverlapping(BlockRange range)
    {
        int count = 0;
        for (Entry? earlier = first; earlier is not null; earlier = earlier.Next)
        {
            count += earlier.Range.Overlaps(range) ? 1 : 0;
        }

        return count;
    }

    private void Release(Entry entry, short version)
    {
        lock (gate)
        {
            entry.EndUse(version);
            for (Entry? later = entry.Next; later is not null; later = later.Next)
            {
                if (later.Range.Overlaps(entry.Range) && --later.Blockers == 0)
                {
                    later.Resume();
                }
            }

            Remove(entry);
        }
    }

    private void Remove(Entry entry)
    {
        if (entry.Previous is null)
        {
            first = entry.Next;
        }
        else
        {
            entry.Previous.Next = entry.Next;
        }

        if (entry.Next is null)
        {
            last = entry.Previous;
        }
        else
        {
            entry.Next.Previous = entry.Previous;
        }

        entry.Previous = null;
        entry.Next = spare;
        spare = entry;
    }

    public readonly struct Held : IDisposable
    {
        private readonly Entry? entry;
        private readonly short version;

        internal Held(Entry entry)
        {
            this.entry = entry;
            version = entry.Version;
        }

        public void Dispose() => entry?.Owner.Release(entry, version);
    }

    internal sealed class Entry(RangeLock owner) : IValueTaskSource<Held>
    {
        private ManualResetValueTaskSourceCore<bool> wait = new() { RunContinuationsAsynchronously = true };
        private bool inUse;

        public RangeLock Owner => owner;

        public BlockRange Range { get; private set; }

        public int Blockers { get; set; }

        public Entry? Previous { get; set; }

        public Entry? Next { get; set; }

        public short Version => wait.Version;

        public void Reuse(BlockRange range, int blockers, Entry? previous)
        {
            wait.Reset();
            inUse = true;
            Range = range;
            Blockers = blockers;
            Previous = previous;
            Next = null;
        }

        public void EndUse(short version)
        {
            if (!inUse || version != wait.Version)
            {
                throw new InvalidOperationException("a range was released twice");
            }

            inUse = false;
        }

        public ValueTask<Held> WaitAsync() => new(this, wait.Version);

        public void Resume() => wait.SetResult(true);

        public Held GetResult(short token)
        {
            wait.GetResult(token);
            return new Held(this);
        }

        public ValueTaskSourceStatus GetStatus(short token) => wait.GetStatus(token);

        public void OnCompleted(
            Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
            wait.OnCompleted(continuation, state, token, flags);
    }
}
