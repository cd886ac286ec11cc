using System.Runtime.InteropServices;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.Engine;
using Colo.Simulation.World;
using static Colo.Replication.ChecksumFormat;

namespace Colo.Simulation.Checks;

/// <summary>
/// Invariants 29 to 32. Damage that the checksums cannot prove is undone before the product reads it, so any wrong read is a violation.
/// </summary>
internal sealed partial class DamageChecks(SimWorld world)
{
    public const string NoFalseAlarm = "29 only a damaged block is reported", NoWrongRead = "30 damage is never returned";
    public const string GoodCopyAnswers = "31 a read fails only without a good copy", GoodCopyStays = "32 damage never wins";

    private const int ScrubBytes = 256 << 10;

    /// <summary>Longer than the timeout of a peer that does not answer.</summary>
    private static readonly TimeSpan LongestRepair = TimeSpan.FromSeconds(15);

    /// <summary>The requests in flight to the disk and the checksums.</summary>
    private readonly Dictionary<SimProcess, int> requests = [];

    /// <summary>Rises whenever a block becomes suspect.</summary>
    private long suspicions;

    /// <summary>The blocks that were ever damaged on any copy. A snapshot may still lack them.</summary>
    public HashSet<int> EverDamaged { get; } = [];

    public bool HasIoErrors => world.Machines.Any(machine => machine.Disk.Errors > 0);

    public static CheckedDisk? ChecksumsOf(Machine machine) => machine.IsRunning ? machine.Agent!.Volume.Disk?.Checksums : null;

    public static bool IsCovered(Machine machine) => ChecksumsOf(machine) is { } disk && disk.Report().CoveredBytes == disk.LengthBytes;

    public static BlockRange RangeOf(int block) => new((long)block * BlockBytes, BlockBytes);

    public void Suspect(Medium medium, int block)
    {
        medium.Damage.Suspects[block] = null;
        EverDamaged.Add(block);
        suspicions++;
    }

    /// <summary>A crash uncovers what the header and the journal name, and a page that it has torn. Marks of damage still count.</summary>
    private void Opens(Machine machine)
    {
        Medium disk = machine.Medium!;
        foreach (int block in machine.State?.Spec.Role == Role.Secondary ? disk.DiscardedBlocks() : [])
        {
            // A secondary keeps such pages until its resync, and may compute their checksums meanwhile.
            world.Coverage.Count("excused:a drive has discarded the block");
            Suspect(disk, block);
        }

        if (disk.Checksums is not { } file || machine.State is not { HasChecksums: true })
        {
            Excuse(disk, "the checksums are off", _ => true);
            return;
        }

        _ = world.Mutant.DropsCacheOfChecksums && file.DropCache();
        byte[] page = new byte[PageBytes];
        file.Read(0, page);
        ChecksumHeader? header = ChecksumHeader.Parse(page);
        BlockRange[] uncovered = [.. header?.UncoveredRanges ?? [new(0, disk.LengthBytes)]];
        BlockRange[] logged = uncovered;
        if (header is not null && SimChecksumJournal.Read(machine, ChecksumHeader.OwnerOf(header.Stamp)) is { } written)
        {
            world.Coverage.Count("case:a journal narrows the uncovered extents");
            uncovered = [.. WriteJournal.Intersect(uncovered, BlockRange.Join(written))];
        }

        Excuse(disk, "a crash has uncovered it", block => !disk.Damage.Marked.Contains(block) && uncovered.Any(RangeOf(block).Overlaps));

        // The journal names only writes. A checksum that the copy has computed by reading is lost with its cached page.
        Excuse(disk, "a crash has lost its first checksum", block =>
            !disk.Damage.Marked.Contains(block) && logged.Any(RangeOf(block).Overlaps) && StoredEntry(file, block) == BlockSum.None);
        for (long number = 0; OffsetOf(number) < file.LengthBytes; number++)
        {
            file.Read(OffsetOf(number), page);
            long torn = page.AsSpan().IsAllZero() || IsSealed(page, number) ? -1 : number;
            Excuse(disk, "its page of checksums is torn", block => RangeOf(block).Offset / BytesPerPage == torn);
        }
    }

    private static BlockSum StoredEntry(Medium file, int block)
    {
        (long number, long within) = Math.DivRem(RangeOf(block).Offset, BytesPerPage);
        byte[] page = new byte[PageBytes];
        file.Read(OffsetOf(number), page);
        return MemoryMarshal.Cast<byte, BlockSum>(page.AsSpan())[(int)(within / BlockBytes)];
    }

    public void Excuse(Medium disk, string reason, Func<int, bool> isWanted)
    {
        if (disk.Damage.Undo(isWanted))
        {
            world.Trace.Log($"damage is undone: {reason}");
            world.Coverage.Count($"excused:{reason}");
        }

        disk.Damage.Marked.RemoveWhere(isWanted.Invoke);
    }

    public async Task RunAsync(SimProcess watcher)
    {
        Dice dice = world.NewDice("scrubs");
        while (true)
        {
            await watcher.Time.DelayAsync(dice.Between(TimeSpan.FromMilliseconds(50), TimeSpan.FromMilliseconds(300)));
            foreach (Machine machine in world.Machines)
            {
                Look(machine);
                if (dice.Chance(0.02) && !machine.Process!.IsPaused && ChecksumsOf(machine) is { } disk)
                {
                    long offset = dice.Chance(0.5) ? 0 : dice.Below((int)(disk.LengthBytes / ScrubBytes) + 1) * ScrubBytes;
                    BlockRange range = BlockRange.FromTo(offset, Math.Min(offset + ScrubBytes, disk.LengthBytes));
                    world.Own(machine.Process, ScrubAsync(machine, range));
                }
            }
        }
    }

    /// <summary>Reads a copy as a backup does, without the help of the other one.</summary>
    public async Task ScrubAsync(Machine machine, BlockRange range)
    {
        (CheckedDisk disk, byte[] bytes) = (ChecksumsOf(machine)!, new byte[range.Length]);
        if (await disk.ReadAsync(range.Offset, bytes) == BlockStatus.Ok && ChecksumsOf(machine) == disk
            && TornIn(range.Offset, bytes) is { } torn)
        {
            world.Violated(new(NoWrongRead, $"{machine.Node} returns sector {torn}"));
        }
    }

    public void Look(Machine machine)
    {
        if (EverDamaged.Count == 0 && world.Coverage.Counts.ContainsKey($"event:{nameof(ChecksumLog.BlocksDamaged)}"))
        {
            world.Violated(new(NoFalseAlarm, "an agent has logged damage"));
        }

        if (ChecksumsOf(machine) is not { } disk || machine.Medium?.Damage is not { } damage)
        {
            return;
        }

        int[] reported = disk.HasDamage(new(0, disk.LengthBytes))
            ? [.. Enumerable.Range(0, (int)(disk.LengthBytes / BlockBytes)).Where(block => disk.HasDamage(RangeOf(block)))]
            : [];
        foreach (int block in reported.Where(block => !damage.Suspects.ContainsKey(block)))
        {
            world.Violated(new(NoFalseAlarm, $"{machine.Node} reports block {block}"));
        }

        CheckRepairs(machine, reported);

        // Without a request in flight, each change of a mark is durable.
        if (requests.GetValueOrDefault(machine.Process!) == 0 && machine.Disk.Errors == 0 && machine.Medium.Checksums!.Damage.IsEmpty)
        {
            damage.Marked.UnionWith(reported);
            damage.Marked.RemoveWhere(block => !reported.Contains(block) && !damage.IsStored(block));
            foreach ((int block, object? writer) in damage.Suspects.ToArray())
            {
                _ = writer == machine.OpenDisk && !damage.IsStored(block) && !reported.Contains(block) && damage.Suspects.Remove(block);
            }
        }
    }

    /// <summary>Returns the check to run if this read of a guest fails.</summary>
    public Action BeginRead(Machine primary, BlockRange range)
    {
        (string? before, int[] lacking) = (SituationOf(primary), Unavailable(primary, range));
        return () =>
        {
            if (before is not null && before == SituationOf(primary) && lacking.Length == 0 && !HasIoErrors)
            {
                world.Violated(new(GoodCopyAnswers, $"{primary.Node} fails a read of {range}: {before}"));
            }

            world.Coverage.Count(lacking.Length > 0 ? "case:a read has no good copy" : "case:a read fails among other faults");
        };
    }

    /// <summary>A block without a checksum must not wait for a read, because the next resync would spoil its good copy.</summary>
    private void CheckRepairs(Machine primary, int[] reported)
    {
        Damage damage = primary.Medium!.Damage;
        bool isCalm = !HasIoErrors && world.Machines.All(m => m.Disk.Slowness == default && m.Process is not { IsPaused: true });
        Machine? peer = isCalm ? PeerInSync(primary) : null;
        foreach ((int block, (TimeSpan since, string situation)) in damage.AwaitsRepair.ToArray())
        {
            if (peer?.Medium!.Damage.Suspects.ContainsKey(block) != false || !reported.Contains(block) || situation != LinkOf(primary))
            {
                damage.AwaitsRepair.Remove(block);
            }
            else if (world.Engine.Elapsed - since > LongestRepair)
            {
                world.Violated(new(GoodCopyStays, $"{primary.Node} has not repaired block {block}, which was partly written at {since}"));
            }
        }
    }

    private static int? TornIn(long offsetBytes, ReadOnlySpan<byte> bytes)
    {
        int first = (int)(offsetBytes / Medium.SectorBytes), at = Array.IndexOf(Content.ValuesOf(bytes, first), Content.Torn);
        return at < 0 ? null : first + at;
    }

    private static IEnumerable<int> BlocksOf(BlockRange range) =>
        Enumerable.Range((int)(range.Offset / BlockBytes), (int)(((range.End - 1) / BlockBytes) - (range.Offset / BlockBytes) + 1));

    /// <summary>A primary that may have lost writes has no good copy of its own.</summary>
    private int[] Unavailable(Machine primary, BlockRange range)
    {
        Machine?[] copies = [primary.Lineage is { Record.MayMissWrites: true } ? null : primary, PeerInSync(primary)];
        return [.. BlocksOf(range).Where(block => copies.All(copy => copy?.Medium?.Damage.Suspects.ContainsKey(block) != false))];
    }

    private Machine? PeerInSync(Machine primary) =>
        primary is { IsRunning: true, Agent.Volume.Primary.Replica.ServeState: ServeState.Replicating }
        && world.Arbiter.Record is { SecondaryState: SecondaryState.InSync } record && record.Primary == primary.Node
        && world.Machine(record.Secondary) is { IsRunning: true, Agent.Volume.Secondary.IsConnected: true } peer
            ? peer
            : null;

    /// <summary>Changes with anything that may take a good copy away. Null unless the primary serves.</summary>
    private string? SituationOf(Machine primary) => LinkOf(primary) is { } link ? $"{link}, damage {suspicions}" : null;

    private string? LinkOf(Machine primary) =>
        primary is { IsRunning: true, Agent.Volume.Primary.Replica: { ServeState: ServeState.Replicating or ServeState.Degraded } replica }
            ? $"{primary.Process} {replica.ServeState} beside {PeerInSync(primary)?.Process}, attach {primary.Attaches}"
            : null;
}
