namespace Colo.Simulation.Checks;

/// <summary>One write of a guest, as the checks remember it: when it was asked for, when it ended, and whether it was acknowledged.</summary>
internal sealed class WriteEntry(int value, long asked, long term)
{
    public int Value => value;

    /// <summary>In the order of events, not of the clock.</summary>
    public long Asked => asked;

    public long Term => term;

    public long Ended { get; set; } = long.MaxValue;

    public bool IsAcknowledged { get; set; }

    /// <summary>The primary's disk failed it. Only the secondary may have it, and may be lost after a guest has read it.</summary>
    public bool HasFailed { get; set; }

    /// <summary>As another copy of the disk has it. What is still being written now is there, or never will be.</summary>
    public WriteEntry Copy(long now) => new(value, asked, term) { Ended = Math.Min(Ended, now), IsAcknowledged = IsAcknowledged, HasFailed = HasFailed };
}

/// <summary>
/// Every sector as a register: which values a read may return, given what was asked for, acknowledged, read and flushed so far. Invariants 2, 3
/// and 11. A value that a read has returned after its write ended stays: what a guest has read once does not change back.
/// </summary>
/// <remarks>A read may return a write unless another one, acknowledged before the read was asked for, was asked for after that write had ended.
/// What was overwritten since the last flush is remembered, because a power loss may bring it back.</remarks>
internal sealed class Registers
{
    private readonly Clock clock;
    private readonly List<Value>[] sectors;

    /// <summary>Acknowledgements before it count for nothing: a power loss may have taken what they acknowledged.</summary>
    private readonly long[] lossFloor;

    /// <summary>Writes asked for before it are not made durable by a later flush: an fsync failed with them.</summary>
    private readonly long[] flushFloor;

    /// <summary>When the whole disk was settled last, and when a guest had an answer last.</summary>
    private long settledAt = -1;
    private long answeredAt = -1;

    public Registers(int count)
    {
        clock = new Clock();
        sectors = new List<Value>[count];
        WriteEntry first = new(0, -1, 0) { Ended = -1, IsAcknowledged = true };
        for (int i = 0; i < count; i++)
        {
            sectors[i] = [new(first)];
        }

        (lossFloor, flushFloor) = (new long[count], new long[count]);
        Array.Fill(lossFloor, -1);
        Array.Fill(flushFloor, -1);
    }

    private Registers(Registers other)
    {
        clock = other.clock;
        (sectors, lossFloor, flushFloor) = (new List<Value>[other.Count], new long[other.Count], new long[other.Count]);
        Become(other);
    }

    /// <summary>Of all copies: what happened to one of them is earlier or later than what happened to another.</summary>
    private sealed class Clock
    {
        public long Tick { get; set; }
    }

    private sealed class Value(WriteEntry entry)
    {
        public WriteEntry Entry => entry;

        /// <summary>When a read showed that another value had won; MaxValue: it may be there.</summary>
        public long DeadSince { get; set; } = long.MaxValue;
    }

    public int Count => sectors.Length;

    public long Now => clock.Tick;

    public long Tick() => ++clock.Tick;

    /// <summary>What a copy of the disk may hold that gets no further writes. What is being written may be on it, or not.</summary>
    public Registers Copy() => new(this);

    /// <summary>The guest goes on from that copy. What only this one had is lost.</summary>
    public void Become(Registers other)
    {
        (settledAt, answeredAt) = (other.settledAt, other.answeredAt);
        other.lossFloor.CopyTo(lossFloor, 0);
        other.flushFloor.CopyTo(flushFloor, 0);
        for (int i = 0; i < sectors.Length; i++)
        {
            sectors[i] = [.. other.sectors[i].Select(v => new Value(v.Entry.Copy(Now)) { DeadSince = v.DeadSince })];
        }
    }

    /// <summary>Only this copy of the disk has, or may have, that write.</summary>
    public void Add(int first, int count, WriteEntry entry)
    {
        for (int i = first; i < first + count; i++)
        {
            sectors[i].Add(new(entry));
        }
    }

    /// <summary>This copy of the disk may also have what was written to the other one since that moment.</summary>
    public void AddUnsure(Registers other, long since)
    {
        for (int i = 0; i < sectors.Length; i++)
        {
            sectors[i].AddRange(other.sectors[i].Where(v => v.Entry.Asked > since).Select(v => new Value(new(v.Entry.Value, v.Entry.Asked, v.Entry.Term) { Ended = Now })));
        }
    }

    /// <summary>A write of this sector was under way at that moment, or later.</summary>
    public bool IsWritten(int sector, long since) => sectors[sector].Exists(v => v.Entry.Ended > since);

    public WriteEntry BeginWrite(int first, int count, int value, long term, bool visible)
    {
        WriteEntry entry = new(value, Tick(), term);
        if (visible)
        {
            Add(first, count, entry);
        }

        return entry;
    }

    public void EndWrite(WriteEntry entry, bool acknowledged)
    {
        (entry.Ended, entry.IsAcknowledged) = (Tick(), acknowledged);
        answeredAt = acknowledged ? Now : answeredAt;
    }

    /// <summary>If the copy that was promoted last has answered nobody, the former primary may go on, also with unacknowledged writes that only it has.</summary>
    public void ForgetUnseenPromotion()
    {
        if (answeredAt > settledAt)
        {
            return;
        }

        foreach (Value value in sectors.SelectMany(values => values).Where(v => v.DeadSince == settledAt))
        {
            value.DeadSince = long.MaxValue;
        }
    }

    /// <summary>Null: the value is one that a read asked for at <paramref name="asked"/> may return; otherwise what is wrong.</summary>
    /// <param name="settles">Nothing that is on its way can change this sector any more: what was read is what it is.</param>
    /// <param name="observes">A guest has seen it; otherwise only a check has.</param>
    public string? Check(int sector, int value, long asked, bool settles = false, bool observes = true)
    {
        List<Value> values = sectors[sector];
        long overwrittenBefore = Overwritten(values, asked, lossFloor[sector]);
        Value? found = null;
        foreach (Value candidate in values)
        {
            if (candidate.Entry.Value == value && candidate.DeadSince > asked && candidate.Entry.Ended >= overwrittenBefore)
            {
                found = candidate;
            }
        }

        if (found is null)
        {
            return $"sector {sector} holds {Name(value)}; possible are {string.Join(", ", values.Where(v => v.DeadSince > asked && v.Entry.Ended >= overwrittenBefore).Select(v => Name(v.Entry.Value)))}";
        }

        settledAt = settles ? Now : settledAt;
        answeredAt = observes && !settles ? Now : answeredAt;
        if (settles || (observes && !found.Entry.HasFailed && values.TrueForAll(v => v.Entry.Ended < asked)))
        {
            foreach (Value other in values)
            {
                if (other != found && other.DeadSince == long.MaxValue)
                {
                    other.DeadSince = Now;
                }
            }
        }

        return null;
    }

    /// <summary>A write was acknowledged by a primary whose term another one has ended: it must have been on the disk that was promoted.</summary>
    public string? CheckLateAcknowledgement(int first, int count, WriteEntry entry)
    {
        for (int i = first; i < first + count; i++)
        {
            // What was found at the promotion is alive, or was overwritten later.
            if (sectors[i].Find(v => v.Entry == entry) is { DeadSince: < long.MaxValue } lost
                && sectors[i].TrueForAll(v => v.DeadSince <= lost.DeadSince || v.Entry.Ended < entry.Asked || v.Entry.Asked > lost.DeadSince))
            {
                return $"sector {i}: {Name(entry.Value)} was acknowledged after its term, and is not on the promoted disk";
            }
        }

        return null;
    }

    public void EndFlush(long asked)
    {
        answeredAt = Tick();
        for (int i = 0; i < sectors.Length; i++)
        {
            List<Value> values = sectors[i];
            if (values.Count > 1)
            {
                ForgetOverwritten(values, asked, lossFloor[i], flushFloor[i]);
            }
        }
    }

    public void FlushFailed()
    {
        for (int i = 0; i < sectors.Length; i++)
        {
            if (sectors[i].Count > 1)
            {
                flushFloor[i] = Now;
            }
        }
    }

    /// <summary>Goes on from a disk that lost power with unflushed writes: each sector may hold anything since the last flush.</summary>
    public void LosePower()
    {
        Tick();
        for (int i = 0; i < sectors.Length; i++)
        {
            if (sectors[i].Count > 1)
            {
                lossFloor[i] = Now;
                sectors[i].ForEach(v => v.DeadSince = long.MaxValue);
            }
        }
    }

    /// <summary>Goes back to one moment, exactly.</summary>
    public void Reset(IReadOnlyList<int> values, long term)
    {
        Tick();
        for (int i = 0; i < sectors.Length; i++)
        {
            sectors[i] = [new(new WriteEntry(values[i], Now, term) { Ended = Now, IsAcknowledged = true })];
        }
    }

    private static void ForgetOverwritten(List<Value> values, long flushAsked, long lostAt, long failedAt)
    {
        long before = Overwritten(values, flushAsked, Math.Max(lostAt, failedAt));
        for (int i = values.Count - 1; i >= 0; i--)
        {
            if (values[i].Entry.Ended < before || (values[i].DeadSince < flushAsked && values[i].Entry.Asked > failedAt))
            {
                values.RemoveAt(i);
            }
        }
    }

    private static long Overwritten(List<Value> values, long before, long floor)
    {
        long latest = long.MinValue;
        foreach (Value value in values)
        {
            if (value.Entry.IsAcknowledged && value.Entry.Ended < before && value.Entry.Asked > floor)
            {
                latest = Math.Max(latest, value.Entry.Asked);
            }
        }

        return latest;
    }

    private static string Name(int value) => value == 0 ? "zeroes" : value < 0 ? "no content of any write" : $"write {value}";
}
