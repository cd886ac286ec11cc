using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.Mutants;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>
/// Comparisons of both copies. One that completes leaves them equal and has counted the blocks that had rotted, and no others. None changes the
/// primary's disk, and none stands still.
/// </summary>
internal sealed class VerifyChecks(SimWorld world)
{
    private const string Promise = "15 a verify finds and repairs what differs";

    /// <summary>Longer than every timeout on its way.</summary>
    private static readonly TimeSpan LongestStep = TimeSpan.FromSeconds(45);

    private readonly HashSet<int> rottenBefore = [];
    private readonly HashSet<int> rottenSince = [];
    private string id = "";
    private long beganAt;

    /// <summary>Another process may have opened another disk.</summary>
    private Engine.SimProcess? peer;
    private (string Id, long Bytes, TimeSpan Since) step = ("", 0, TimeSpan.Zero);

    /// <summary>A call was answered: a verify runs, perhaps for a while.</summary>
    public void Began(Machine primary)
    {
        if (Of(primary) is { State: VerifyState.Running } progress && progress.Id != id)
        {
            (id, beganAt) = (progress.Id, world.Registers.Tick());
            rottenBefore.Clear();
            rottenSince.Clear();
            peer = PeerOf(primary)?.Process;
            if (PeerOf(primary) is { Medium: { } medium })
            {
                // What is behind the first step may have been read already.
                rottenSince.UnionWith(medium.Rotten);
                rottenBefore.UnionWith(progress.CheckedBytes == 0 ? medium.Rotten : []);
            }
        }
    }

    /// <summary>Blocks of a secondary in sync change silently.</summary>
    public bool TryRot(Machine primary, Machine secondary, int first, int count, Engine.Dice dice)
    {
        _ = Of(primary, out ServeState state);
        if (state != ServeState.Replicating || !IsProtected(world.Arbiter.Record) || secondary.Medium is not { } medium)
        {
            return false;
        }

        int[] changed = [.. Enumerable.Range(first, count).Where(s => s < medium.Sectors && medium.TryRot(s, dice))];
        rottenSince.UnionWith(changed);

        // A repaired block may rot again.
        rottenBefore.ExceptWith(changed);
        return changed.Length > 0;
    }

    /// <summary>The copy may be used for something else than a comparison from here on. Nothing would notice what has rotted.</summary>
    public void Heal(Machine machine, long offsetBytes = 0, long length = long.MaxValue / 2)
    {
        if (machine.Medium is { Rotten.Count: > 0 } medium)
        {
            medium.Heal(offsetBytes, length);
            rottenBefore.Clear();
        }
    }

    /// <summary>The record is about to change.</summary>
    public void Changes(VolumeRecord? before, VolumeRecord now)
    {
        if (before is null || before.Term != now.Term || before.Secondary != now.Secondary || !IsProtected(now))
        {
            foreach (Machine machine in world.Machines)
            {
                Heal(machine);
            }
        }
    }

    public void Ended(Machine primary, VerifyProgress progress)
    {
        world.Coverage.Count($"verify:{progress.State}{(progress.DifferentBytes > 0 ? " with differences" : "")}");
        if (progress.Id != id)
        {
            // It ended before its call was answered.
            return;
        }

        int[] found = Blocks(rottenSince);
        long reported = progress.DifferentBytes / ChecksumDevice.BlockBytes;
        if (reported > found.Length || (progress.FirstDifference is { } first && !found.Contains((int)(first / ChecksumDevice.BlockBytes))))
        {
            Violated(primary, $"reports {reported} different blocks, the first at {progress.FirstDifference}; {found.Length} had rotted");
        }

        if (progress.State == VerifyState.Completed && PeerOf(primary) is { } secondary && secondary.Process == peer && IsProtected(world.Arbiter.Record) && EqualCopies.AreComparable(world, primary, secondary))
        {
            CheckCompleted(primary, secondary, reported);
        }
    }

    /// <summary>Asked at random moments.</summary>
    public void Look(Machine primary)
    {
        if (Of(primary, out ServeState state) is not { State: VerifyState.Running } progress)
        {
            return;
        }

        // Without an answer of the arbiter nothing goes on, and so it is with a disk that hangs.
        bool isHeldUp = primary.Process!.IsPaused || state == ServeState.Suspended || world.Machines.Any(m => m.Disk.Hangs);
        if (isHeldUp || step.Id != progress.Id || step.Bytes != progress.CheckedBytes)
        {
            step = (progress.Id, progress.CheckedBytes, world.Engine.Elapsed);
        }
        else if (world.Engine.Elapsed - step.Since > LongestStep)
        {
            Violated(primary, $"stands at {progress.CheckedBytes} of {progress.TotalBytes} bytes since {step.Since}");
        }
    }

    public bool IsRunning(Machine primary) => Of(primary) is { State: VerifyState.Running };

    private static bool IsProtected(VolumeRecord? record) => record is { SecondaryState: SecondaryState.InSync };

    private static VerifyProgress? Of(Machine primary) => Of(primary, out _);

    private static VerifyProgress? Of(Machine primary, out ServeState state)
    {
        PrimaryReplica? replica = primary.IsRunning ? primary.Agent!.Volume.Primary?.Replica : null;
        state = replica?.ServeState ?? ServeState.Closed;
        return replica?.VerifyProgress;
    }

    private static int[] Blocks(IEnumerable<int> sectors) => [.. sectors.Select(s => s / (ChecksumDevice.BlockBytes / Medium.SectorBytes)).Distinct()];

    private Machine? PeerOf(Machine primary) =>
        world.Arbiter.Record is { } record && record.Primary == primary.Node && record.Secondary.Length > 0 ? world.Machine(record.Secondary) : null;

    private void CheckCompleted(Machine primary, Machine secondary, long reported)
    {
        int[] sure = [.. rottenBefore.Where(s => !world.Registers.IsWritten(s, beganAt))];
        if (reported < Blocks(sure).Length)
        {
            Violated(primary, $"reports {reported} different blocks; {Blocks(sure).Length} had rotted before it began");
        }

        foreach (int sector in EqualCopies.Differing(world, primary, secondary, 0, primary.Medium!.Sectors, stable: false, world.Registers.Now).Except(secondary.Medium!.Rotten.Except(rottenBefore)))
        {
            Violated(primary, $"has completed, and sector {sector} of {secondary.Node} differs");
            return;
        }

        foreach (int sector in sure.Where(s => !primary.Medium.Sector(s).SequenceEqual(secondary.Medium.StableSector(s))))
        {
            Violated(primary, $"has repaired sector {sector} of {secondary.Node}, which a power loss would undo");
            return;
        }

        int[] values = Content.ValuesOf(primary.Medium.Content);
        long now = world.Registers.Tick();
        for (int sector = 0; sector < values.Length; sector++)
        {
            if (world.Registers.Check(sector, values[sector], now, observes: false) is { } wrong)
            {
                Violated(primary, $"has changed the primary's disk: {wrong}");
                return;
            }
        }

        world.Coverage.Count($"check:15 verified{(sure.Length > 0 ? " and repaired" : "")}");
    }

    private void Violated(Machine primary, string what) => world.Violated(new(Promise, $"the verify {id} of {primary.Node} {what}"));

    /// <summary>What a primary reads for its guest. A rotten block would go to the guest, and nothing would notice.</summary>
    public sealed class Reads(IBlockDevice inner, AgentParts parts) : WrappedDevice(inner)
    {
        public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
        {
            parts.World.Verifies.Heal(parts.Machine, offsetBytes, destination.Length);
            return base.ReadAsync(offsetBytes, destination);
        }
    }
}
