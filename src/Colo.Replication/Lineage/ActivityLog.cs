using System.Numerics;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The "hot" extents that the primary may be writing to: a write-intent bitmap of the whole volume, as in Linux's md. An extent is logged
/// durably before its first write, so a crash leaves differences only in hot extents. A write to a hot extent checks one byte.
/// </summary>
/// <remarks>
/// Only <see cref="CoolAsync"/> removes extents. They accept writes while it flushes the disks, and such a write keeps its extent hot.
/// </remarks>
public sealed class ActivityLog
{
    /// <summary>The bitmap has at most 2 KiB, so one write of a page stores it. Above 64 GiB, the extents grow with the volume.</summary>
    public const int MaxExtents = 16384;

    public const int MinExtentBytes = 4 << 20;

    /// <summary>A steady load settles at the misses of so many doublings between two calls of <see cref="CoolAsync"/>, or fewer.</summary>
    private const int DoublingsPerPass = 4;

    private const long MaxAheadBytes = 1 << 30;

    private const byte Cold = 0;

    /// <summary>Hot, and not written since the last pass of <see cref="CoolAsync"/> began.</summary>
    private const byte Idle = 1;
    private const byte Written = 2;

    private readonly IActivityStore store;
    private readonly int extentShift;
    private readonly byte[] states;
    private readonly SemaphoreSlim storing = new(1);
    private readonly SemaphoreSlim cooling = new(1);

    /// <summary>Guards <see cref="wanted"/>, <see cref="misses"/> and every change of a state.</summary>
    private readonly Lock gate = new();
    private readonly List<BlockRange> wanted = [];
    private int misses;

    internal ActivityLog(IActivityStore store, long lengthBytes)
    {
        this.store = store;
        extentShift = BitOperations.Log2((ulong)ExtentBytesOf(lengthBytes));
        states = new byte[ExtentAt(lengthBytes - 1) + 1];
    }

    /// <summary>By default, random writes make any volume hot with about 350 misses. A few dozen places cost one extent each.</summary>
    internal int MissesPerDoubling { get; init; } = 32;

    internal int Count => states.Length - states.AsSpan().Count(Cold);

    /// <summary>Extents enter and leave the log in aligned groups of this size, which grows while misses are frequent.</summary>
    private int GroupExtents => 1 << (misses / MissesPerDoubling);

    /// <summary>A power of two. A store must convert the numbers of extents if a growth changes it.</summary>
    public static long ExtentBytesOf(long lengthBytes) =>
        Math.Max(MinExtentBytes, (long)BitOperations.RoundUpToPowerOf2((ulong)lengthBytes) / MaxExtents);

    internal static BlockRange RangeOf(int extent, long lengthBytes) =>
        BlockRange.FromTo(extent * ExtentBytesOf(lengthBytes), Math.Min((extent + 1) * ExtentBytesOf(lengthBytes), lengthBytes));

    /// <summary>Joins adjacent extents, because a bitmap of grains marks one long range much faster than its parts.</summary>
    internal static List<BlockRange> RangesOf(IEnumerable<int> extents, long lengthBytes) =>
        BlockRange.Join(extents.Select(extent => RangeOf(extent, lengthBytes)));

    /// <summary>True if all extents are hot. They stay logged for this write, which must already be in flight or marked.</summary>
    internal bool TryTouch(BlockRange range)
    {
        int last = ExtentAt(range.End - 1);
        for (int extent = ExtentAt(range.Offset); extent <= last; extent++)
        {
            if (Volatile.Read(ref states[extent]) != Written && !TryKeepHot(extent))
            {
                return false;
            }
        }

        return true;
    }

    internal bool IsHot(BlockRange range) =>
        range.IsEmpty || !states.AsSpan(ExtentAt(range.Offset)..(ExtentAt(range.End - 1) + 1)).Contains(Cold);

    /// <summary>Makes the extents of the range hot. Concurrent callers share one write of the log.</summary>
    /// <exception cref="IOException">The log cannot be written.</exception>
    internal async ValueTask ActivateAsync(BlockRange range)
    {
        lock (gate)
        {
            wanted.Add(range);
        }

        await storing.WaitAsync();
        try
        {
            await (TryTouch(range) ? ValueTask.CompletedTask : ActivateWantedAsync());
            Invariant.Assert(IsHot(range), "an extent is durable in the log before its first write");
        }
        finally
        {
            lock (gate)
            {
                wanted.Remove(range);
            }

            storing.Release();
        }
    }

    /// <summary>Removes the groups that were not written since the last call, so that an idle volume has an empty log.</summary>
    internal async ValueTask CoolAsync(IActivityOwner owner)
    {
        using Scope locked = await cooling.LockAsync();
        if (BeginPass() is { Count: > 0 } idle && await owner.SettleAsync(idle) is { Count: > 0 } settled)
        {
            Invariant.Assert(!settled.Except(idle).Any(), "an extent leaves the log only if it was idle before the flush");
            await RemoveUnwrittenAsync(settled);
        }
    }

    /// <summary>No write may be in flight. Every earlier write must be durable on both replicas or marked in the dirty map.</summary>
    internal ValueTask ClearAsync() => ChangeAndStoreAsync(() => Array.Clear(states));

    /// <summary>Stores the log again. Its write count rises, which reveals a map that is restored from before this call.</summary>
    internal ValueTask RewriteAsync() => ChangeAndStoreAsync(change: null);

    internal async ValueTask LoadAsync()
    {
        foreach (int extent in await store.ReadActivityAsync())
        {
            states[extent] = Idle;
        }
    }

    /// <summary>Includes extents that are being removed. Until both disks are flushed, either may lose completed writes there.</summary>
    internal List<int> HotOrCooling()
    {
        lock (gate)
        {
            return HotIn(states);
        }
    }

    private static List<int> HotIn(ReadOnlySpan<byte> states)
    {
        List<int> extents = new(states.Length - states.Count(Cold));
        for (int extent = 0; extent < states.Length; extent++)
        {
            if (states[extent] != Cold)
            {
                extents.Add(extent);
            }
        }

        return extents;
    }

    private int ExtentAt(long offsetBytes) => (int)(offsetBytes >> extentShift);

    private bool TryKeepHot(int extent)
    {
        lock (gate)
        {
            states[extent] = states[extent] == Cold ? Cold : Written;
            return states[extent] == Written;
        }
    }

    private async ValueTask ActivateWantedAsync()
    {
        byte[] next;
        List<Range> added;
        lock (gate)
        {
            next = [.. states];
            added = wanted.ConvertAll(Widen);
            misses += GroupExtents < states.Length ? 1 : 0;
        }

        added.ForEach(extents => next.AsSpan(extents).Fill(Written));
        await store.WriteActivityAsync(HotIn(next));
        lock (gate)
        {
            added.ForEach(extents => states.AsSpan(extents).Fill(Written));
        }
    }

    /// <summary>Adds the rest of the group. A sequential writer also gets as many extents ahead as are hot behind it.</summary>
    private Range Widen(BlockRange range)
    {
        (int first, int last) = (ExtentAt(range.Offset), ExtentAt(range.End - 1));
        int cold = states.AsSpan(first..(last + 1)).IndexOf(Cold);
        if (cold < 0)
        {
            return default;
        }

        first += cold;
        int behind = first - 1 - states.AsSpan(..first).LastIndexOf(Cold);
        last += Math.Min(behind, ExtentAt(MaxAheadBytes));
        int group = GroupExtents;
        return (first / group * group)..Math.Min(((last / group) + 1) * group, states.Length);
    }

    /// <summary>Returns the hot extents of the groups without a write since the last pass.</summary>
    private List<int> BeginPass()
    {
        lock (gate)
        {
            misses = Math.Max(0, misses - (DoublingsPerPass * MissesPerDoubling));
            List<int> idle = [];
            for (int first = states.AsSpan().IndexOfAnyExcept(Cold) & -GroupExtents; first >= 0 && first < states.Length;)
            {
                Span<byte> group = states.AsSpan(first, Math.Min(GroupExtents, states.Length - first));
                bool isWritten = group.Contains(Written);
                for (int i = 0; i < group.Length && !isWritten; i++)
                {
                    if (group[i] == Idle)
                    {
                        idle.Add(first + i);
                    }
                }

                group.Replace(Written, Idle);
                first += group.Length;
            }

            return idle;
        }
    }

    /// <summary>The flushes do not cover a write that began after the pass.</summary>
    private ValueTask RemoveUnwrittenAsync(IReadOnlyCollection<int> settled) => ChangeAndStoreAsync(() =>
    {
        foreach (int extent in settled.Where(extent => states[extent] == Idle))
        {
            states[extent] = Cold;
        }
    });

    private async ValueTask ChangeAndStoreAsync(Action? change)
    {
        using Scope locked = await storing.LockAsync();
        lock (gate)
        {
            int hot = Count;
            change?.Invoke();
            Invariant.Assert(Count <= hot, "an extent is stored before it counts as hot");
        }

        await store.WriteActivityAsync(HotOrCooling());
    }
}

internal interface IActivityOwner
{
    /// <summary>
    /// Returns the extents in which every write that began before this call is durable on both disks, or durably marked in the dirty map.
    /// </summary>
    ValueTask<IReadOnlyCollection<int>> SettleAsync(IReadOnlyCollection<int> extents);
}
