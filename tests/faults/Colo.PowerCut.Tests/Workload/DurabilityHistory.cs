using System.Buffers.Binary;
using Colo.Testing;

namespace Colo.PowerCut.Tests;

/// <summary>A write or zero request of the guest.</summary>
/// <param name="Number">Starts at 1 and increases with each request.</param>
public sealed record GuestChange(long Number, long FirstSector, int Sectors, bool Zeroes, bool ForceUnitAccess, long Sent)
{
    public long Acknowledged { get; set; } = long.MaxValue;
}

/// <summary>
/// Every change and flush of the guest, with the times of request and acknowledgement. Unlike <see cref="WriteJournal"/>, it can say what
/// had to be durable at any past moment. Changes of one sector never overlap in time.
/// </summary>
public sealed class DurabilityHistory(long sectors)
{
    public const int SectorBytes = CrashImage.SectorBytes;

    private readonly Lock gate = new();
    private readonly List<GuestChange>[] bySector = [.. Enumerable.Range(0, (int)sectors).Select(_ => new List<GuestChange>())];
    private readonly List<(long Sent, long Acknowledged)> flushes = [];
    private long numbers;

    public long Sectors => sectors;

    public long Changes => Interlocked.Read(ref numbers);

    public int Flushes
    {
        get
        {
            lock (gate)
            {
                return flushes.Count;
            }
        }
    }

    /// <summary>Nanoseconds since 1970, as in the recording.</summary>
    public static long Now => (TimeProvider.System.GetUtcNow() - DateTimeOffset.UnixEpoch).Ticks * 100;

    public GuestChange Begin(long firstSector, int count, bool zeroes, bool forceUnitAccess)
    {
        lock (gate)
        {
            GuestChange change = new(++numbers, firstSector, count, zeroes, forceUnitAccess, Now);
            for (long sector = firstSector; sector < firstSector + count; sector++)
            {
                bySector[sector].Add(change);
            }

            return change;
        }
    }

    public void Flushed(long asked)
    {
        lock (gate)
        {
            flushes.Add((asked, Now));
        }
    }

    /// <summary>
    /// True if a flush sent after <paramref name="since"/>, or a FUA change after <paramref name="number"/>, was acknowledged before the
    /// cut.
    /// </summary>
    public bool WasPromisedDurable(long number, long since, long certain) =>
        flushes.Exists(f => f.Sent >= since && f.Acknowledged <= certain)
        || bySector.SelectMany(history => history).Any(c => c.Number > number && c.ForceUnitAccess && c.Acknowledged <= certain);

    public static byte[] Payload(GuestChange change)
    {
        byte[] payload = new byte[change.Sectors * SectorBytes];
        for (int i = 0; i < change.Sectors && !change.Zeroes; i++)
        {
            WriteJournal.FillSlot(payload.AsSpan(i * SectorBytes, SectorBytes), change.FirstSector + i, change.Number);
        }

        return payload;
    }

    /// <summary>Checks that each sector holds its last flushed change or a later one. Returns the first error, or null.</summary>
    /// <param name="disk">The whole disk after the cut.</param>
    /// <param name="certain">The latest time that is certainly before the cut.</param>
    /// <param name="possible">Requests sent until this time may have reached the disk.</param>
    public string? Fault(ReadOnlySpan<byte> disk, long certain, long possible)
    {
        long flushed = flushes.Where(f => f.Acknowledged <= certain).Select(f => f.Sent).DefaultIfEmpty(0).Max();
        return Fault(disk, c => c.Acknowledged <= flushed || (c.ForceUnitAccess && c.Acknowledged <= certain), c => c.Sent <= possible);
    }

    /// <summary>Checks that the disk holds exactly the changes up to <paramref name="number"/>.</summary>
    public string? FaultAt(ReadOnlySpan<byte> disk, long number) => Fault(disk, c => c.Number <= number, c => c.Number <= number);

    /// <summary>Checks that the disk holds the checkpoint and the new primary's changes, but no later change of the old primary.</summary>
    public string? FaultAfterFailover(ReadOnlySpan<byte> disk, long checkpoint, long lastOfOldPrimary, long certain, long possible)
    {
        long flushed = flushes.Where(f => f.Acknowledged <= certain).Select(f => f.Sent).DefaultIfEmpty(0).Max();
        return Fault(
            disk,
            c => c.Number <= checkpoint
                || (c.Number > lastOfOldPrimary && (c.Acknowledged <= flushed || (c.ForceUnitAccess && c.Acknowledged <= certain))),
            c => c.Number <= checkpoint || (c.Number > lastOfOldPrimary && c.Sent <= possible));
    }

    private string? Fault(ReadOnlySpan<byte> disk, Func<GuestChange, bool> mustBeThere, Func<GuestChange, bool> mayBeThere)
    {
        Span<byte> expected = stackalloc byte[SectorBytes];
        for (int sector = 0; sector < sectors; sector++)
        {
            ReadOnlySpan<byte> found = disk.Slice(sector * SectorBytes, SectorBytes);
            List<GuestChange> history = bySector[sector];
            int from = history.FindLastIndex(c => mustBeThere(c));
            bool matches = from < 0 && found.IndexOfAnyExcept((byte)0) < 0;
            for (int i = Math.Max(from, 0); i < history.Count && !matches; i++)
            {
                GuestChange change = history[i];
                if (i == from || mayBeThere(change))
                {
                    expected.Clear();
                    if (!change.Zeroes)
                    {
                        WriteJournal.FillSlot(expected, sector, change.Number);
                    }

                    matches = found.SequenceEqual(expected);
                }
            }

            if (!matches)
            {
                string must = from < 0 ? "nothing" : $"change {history[from].Number}{(history[from].Zeroes ? " (zeroes)" : "")}";
                return $"sector {sector}: {must} or later was expected, there is {Describe(found, sector)}; its history: "
                    + string.Join(", ", history.Skip(Math.Max(0, from - 2)).Take(8).Select(c => c.Number));
            }
        }

        return null;
    }

    private static string Describe(ReadOnlySpan<byte> found, long sector)
    {
        long number = BinaryPrimitives.ReadInt64LittleEndian(found);
        Span<byte> expected = stackalloc byte[SectorBytes];
        WriteJournal.FillSlot(expected, sector, number);
        return found.IndexOfAnyExcept((byte)0) < 0 ? "zeroes" : found.SequenceEqual(expected) ? $"change {number}" : "foreign data";
    }
}
