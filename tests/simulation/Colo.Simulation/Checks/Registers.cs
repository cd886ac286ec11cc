namespace Colo.Simulation.Checks;

/// <summary>One write of a guest.</summary>
internal sealed class WriteEntry(int value, long asked, long term)
{
    public int Value => value;

    /// <summary>Logical time of the request.</summary>
    public long Asked => asked;

    public long Term => term;

    public long Ended { get; set; } = long.MaxValue;

    public bool IsAcknowledged { get; set; }

    /// <summary>The primary's disk failed it. Only the secondary may have it, and may be lost after a guest has read it.</summary>
    public bool HasFailed { get; set; }

    /// <summary>Copies the entry for another copy of the disk. A write in flight counts as ended there.</summary>
    public WriteEntry Copy(long now) =>
        new(value, asked, term) { Ended = Math.Min(Ended, now), IsAcknowledged = IsAcknowledged, HasFailed = HasFailed };
}

/// <summary>
/// Invariants 2, 3 and 11: models each sector as a register, and knows which values a read may return. Once a read has returned a completed
/// write, no older value may come back.
/// </summary>
/// <remarks>
/// A read may return write A unless a write B began after A ended and was acknowledged before the read began. Values that were overwritten
/// since the last flush are kept, because a power loss may bring them back.
/// </remarks>
internal sealed class Registers
{
    private readonly Clock clock;
    private readonly List<Value>[] sectors;

    /// <summary>A flush makes <see cref="sectors"/> forget overwritten values. A copy that was left behind may still have them.</summary>
    private readonly List<(int First, int Count, WriteEntry Entry)> history = [];

    /// <summary>The values that flushes have removed, oldest first. A read that began earlier may still return them.</summary>
    private readonly List<(long At, int Sector, Value Value)> forgotten = [];

    /// <summary>By sector: writes before this time may have been dropped by a power loss.</summary>
    private readonly long[] lossFloor;

    /// <summary>By sector: writes before this time were part of a failed flush, so no later flush makes them durable.</summary>
    private readonly long[] flushFloor;

    /// <summary>When a promotion last fixed the content of the whole disk.</summary>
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

    /// <summary>Logical time, shared by all copies.</summary>
    private sealed class Clock
    {
        public long Tick { get; set; }
    }

    private sealed class Value(WriteEntry entry)
    {
        public WriteEntry Entry => entry;

        /// <summary>When a read ruled this value out. MaxValue while it is possible.</summary>
        public long DeadSince { get; set; } = long.MaxValue;
    }

    public int Count => sectors.Length;

    public long Now => clock.Tick;

    public long Tick() => ++clock.Tick;

    /// <summary>Models a copy that gets no more writes. It may or may not have the writes in flight.</summary>
    public Registers Copy() => new(this);

    /// <summary>Replaces this model with that of another copy.</summary>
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

    /// <summary>Adds a write to this copy only.</summary>
    public void Add(int first, int count, WriteEntry entry)
    {
        for (int i = first; i < first + count; i++)
        {
            sectors[i].Add(new(entry));
        }
    }

    /// <summary>Adds the other copy's later writes as possible values.</summary>
    public void AddUnsure(Registers other, long since)
    {
        foreach ((int first, int count, WriteEntry entry) in other.history.Where(write => write.Entry.Asked > since))
        {
            Add(first, count, new(entry.Value, entry.Asked, entry.Term) { Ended = Now });
        }

        for (int i = 0; i < sectors.Length; i++)
        {
            sectors[i].AddRange(
                other.sectors[i].Where(v => v.Entry.Asked > since)
                    .Select(v => new Value(new(v.Entry.Value, v.Entry.Asked, v.Entry.Term) { Ended = Now })));
        }
    }

    /// <summary>True if a write to this sector was in flight at that time or later.</summary>
    public bool IsWritten(int sector, long since) => sectors[sector].Exists(v => v.Entry.Ended > since);

    public WriteEntry BeginWrite(int first, int count, int value, long term, bool visible)
    {
        WriteEntry entry = new(value, Tick(), term);
        if (visible)
        {
            Add(first, count, entry);
            history.Add((first, count, entry));
        }

        return entry;
    }

    public void EndWrite(WriteEntry entry, bool acknowledged)
    {
        (entry.Ended, entry.IsAcknowledged) = (Tick(), acknowledged);
        answeredAt = acknowledged ? Now : answeredAt;
    }

    /// <summary>
    /// Undoes the last promotion if it has served no guest. The former primary may then continue with its unacknowledged writes.
    /// </summary>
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

    /// <summary>
    /// Returns null if a read that began at <paramref name="asked"/> may return this value, and otherwise an error message.
    /// </summary>
    /// <param name="settles">No write in flight can change this sector any more.</param>
    /// <param name="observes">A guest has read the value, not only a check.</param>
    public string? Check(int sector, int value, long asked, bool settles = false, bool observes = true)
    {
        List<Value> values = observes && !settles ? ValuesSince(sector, asked) : sectors[sector];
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
            IEnumerable<Value> possible = values.Where(v => v.DeadSince > asked && v.Entry.Ended >= overwrittenBefore);
            return $"sector {sector} holds {Name(value)}; expected one of {string.Join(", ", possible.Select(v => Name(v.Entry.Value)))}";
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

    /// <summary>Checks that a write that was acknowledged after its term is on the promoted disk.</summary>
    public string? CheckLateAcknowledgement(int first, int count, WriteEntry entry)
    {
        for (int i = first; i < first + count; i++)
        {
            // The value found at the promotion is still possible, or was overwritten later.
            if (sectors[i].Find(v => v.Entry == entry) is { DeadSince: < long.MaxValue } lost
                && sectors[i].TrueForAll(
                    v => v.DeadSince <= lost.DeadSince || v.Entry.Ended < entry.Asked || v.Entry.Asked > lost.DeadSince))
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
            if (sectors[i].Count > 1)
            {
                ForgetOverwritten(i, asked);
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

    /// <summary>After a power loss, each sector may hold any value since the last flush.</summary>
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

    /// <summary>Sets every sector to exactly one value.</summary>
    public void Reset(IReadOnlyList<int> values, long term)
    {
        Tick();
        for (int i = 0; i < sectors.Length; i++)
        {
            sectors[i] = [new(new WriteEntry(values[i], Now, term) { Ended = Now, IsAcknowledged = true })];
        }
    }

    private List<Value> ValuesSince(int sector, long since)
    {
        List<Value> values = sectors[sector];
        for (int i = forgotten.Count - 1; i >= 0 && forgotten[i].At > since; i--)
        {
            if (forgotten[i].Sector == sector)
            {
                values = [forgotten[i].Value, .. values];
            }
        }

        return values;
    }

    private void ForgetOverwritten(int sector, long flushAsked)
    {
        List<Value> values = sectors[sector];
        long failedAt = flushFloor[sector];
        long before = Overwritten(values, flushAsked, Math.Max(lossFloor[sector], failedAt));
        for (int i = values.Count - 1; i >= 0; i--)
        {
            if (values[i].Entry.Ended < before || (values[i].DeadSince < flushAsked && values[i].Entry.Asked > failedAt))
            {
                forgotten.Add((Now, sector, values[i]));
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

    private static string Name(int value) => value == 0 ? "zeroes" : value < 0 ? "torn data" : $"write {value}";
}
