using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.Mutants;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>
/// A completed verify leaves both copies equal and reports exactly the corrupted blocks. No verify changes the primary's disk or stalls.
/// </summary>
internal sealed class VerifyChecks(SimWorld world)
{
    private const string Promise = "15 a verify finds and repairs what differs";

    /// <summary>Longer than any timeout that a verify can meet.</summary>
    private static readonly TimeSpan LongestStep = TimeSpan.FromSeconds(45);

    private readonly HashSet<int> rottenBefore = [];
    private readonly HashSet<int> rottenSince = [];

    /// <summary>The corrupted content of each sector.</summary>
    private readonly Dictionary<int, byte[]> losers = [];
    private string id = "";
    private long beganAt;

    /// <summary>Two copies outvote the corrupted one, so nothing needs to be saved.</summary>
    private bool hasMajority;

    /// <summary>Another process may have opened another disk.</summary>
    private Engine.SimProcess? peer;
    private (string Id, long Bytes, TimeSpan Since) step = ("", 0, TimeSpan.Zero);

    /// <summary>Called when the agent has accepted a verify request.</summary>
    public void Began(Machine primary)
    {
        if (Of(primary) is { State: VerifyState.Running } progress && progress.Id != id)
        {
            (id, beganAt) = (progress.Id, world.Registers.Tick());
            rottenBefore.Clear();
            rottenSince.Clear();
            (peer, hasMajority) = (PeerOf(primary)?.Process, world.Arbiter.Record?.Candidates.Count > 1);
            if (PeerOf(primary) is { Medium: { } medium })
            {
                // The verify may already have passed some of these sectors.
                rottenSince.UnionWith(medium.Rotten);
                rottenBefore.UnionWith(progress.CheckedBytes == 0 ? medium.Rotten : []);
            }
        }
    }

    /// <summary>Silently corrupts sectors of a secondary that is in sync.</summary>
    public bool TryRot(Machine primary, Machine secondary, int first, int count, Engine.Dice dice)
    {
        _ = Of(primary, out ServeState state);
        if (state != ServeState.Replicating || !IsProtected(world.Arbiter.Record) || secondary.Medium is not { } medium)
        {
            return false;
        }

        int[] changed = [.. Enumerable.Range(first, count).Where(s => s < medium.Sectors && medium.TryRot(s, dice))];
        rottenSince.UnionWith(changed);
        Array.ForEach(changed, sector => losers[sector] = medium.Sector(sector).ToArray());

        // A repaired block may rot again.
        rottenBefore.ExceptWith(changed);
        return changed.Length > 0;
    }

    /// <summary>Undoes the corruption before the copy is used. Only a verify could detect it.</summary>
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

        CheckNotReverted(primary);
        int[] found = [.. Blocks(rottenSince.Union(primary.OpenDisk!.Reverted)).Union(world.Damage.EverDamaged)];
        long reported = (progress.DifferentBytes + ChecksumDevice.BlockBytes - 1) / ChecksumDevice.BlockBytes;
        if (reported > found.Length || (progress.FirstDifference is { } first && !found.Contains((int)(first / ChecksumDevice.BlockBytes))))
        {
            Violated(primary, $"reports {reported} different blocks, the first at {progress.FirstDifference}; {found.Length} had rotted");
        }

        if (progress.State == VerifyState.Completed && PeerOf(primary) is { IsRunning: true } secondary && secondary.Process == peer
            && IsProtected(world.Arbiter.Record) && EqualCopies.AreComparable(world, primary, secondary))
        {
            CheckCompleted(primary, secondary, reported);
        }

        // A restarted primary runs a repeated request again.
        id = "";
    }

    /// <summary>Called at random times.</summary>
    public void Check(Machine primary)
    {
        if (Of(primary, out ServeState state) is not { State: VerifyState.Running } progress)
        {
            return;
        }

        // A verify cannot advance while the arbiter does not reply or a disk hangs.
        bool isHeldUp = primary.Process!.IsPaused || state == ServeState.Suspended || world.Machines.Any(m => m.Disk.Hangs);
        if (isHeldUp || step.Id != progress.Id || step.Bytes != progress.CheckedBytes)
        {
            step = (progress.Id, progress.CheckedBytes, world.Engine.Elapsed);
        }
        else if (world.Engine.Elapsed - step.Since > LongestStep)
        {
            Violated(primary, $"is stalled at {progress.CheckedBytes} of {progress.TotalBytes} bytes since {step.Since}");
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

    private static int[] Blocks(IEnumerable<int> sectors) =>
        [.. sectors.Select(s => s / (ChecksumDevice.BlockBytes / Medium.SectorBytes)).Distinct()];

    private Machine? PeerOf(Machine primary) =>
        world.Arbiter.Record is { } record && record.Primary == primary.Node && record.Secondary.Length > 0
            ? world.Machine(record.Secondary)
            : null;

    /// <summary>After a failed writeback the disks do differ, but the secondary has the right content and must keep it.</summary>
    private void CheckNotReverted(Machine primary)
    {
        if (PeerOf(primary) is not { IsRunning: true, Medium: { } medium } secondary
            || secondary.Process != peer
            || !IsProtected(world.Arbiter.Record))
        {
            return;
        }

        foreach (int sector in primary.OpenDisk!.Reverted.Except(medium.Rotten))
        {
            int value = Content.ValueOf(medium.Sector(sector), sector);
            if (world.Registers.Check(sector, value, world.Registers.Now, observes: false) is { } wrong)
            {
                Violated(primary, $"has copied older content to {secondary.Node}: {wrong}");
            }
        }
    }

    private void CheckCompleted(Machine primary, Machine secondary, long reported)
    {
        int[] sure = [.. rottenBefore.Where(s => !world.Registers.IsWritten(s, beganAt))];
        if (reported < Blocks(sure).Length)
        {
            Violated(primary, $"reports {reported} different blocks; {Blocks(sure).Length} had rotted before it began");
        }

        IEnumerable<int> differing =
            EqualCopies.Differing(world, primary, secondary, 0, primary.Medium!.Sectors, stable: false, world.Registers.Now);
        foreach (int sector in differing.Except(secondary.Medium!.Rotten.Except(rottenBefore)))
        {
            Violated(primary, $"has completed, and sector {sector} of {secondary.Node} differs");
            return;
        }

        foreach (int sector in sure.Where(s => !primary.Medium.Sector(s).SequenceEqual(secondary.Medium.StableSector(s))))
        {
            Violated(primary, $"has repaired sector {sector} of {secondary.Node}, which a power loss would undo");
            return;
        }

        foreach (Machine copy in hasMajority ? [] : new[] { primary, secondary })
        {
            byte[] saved = copy.Medium!.SavedBlocks.ToArray();
            foreach (int sector in sure.Where(s => saved.AsSpan().IndexOf(losers[s]) < 0).Take(1))
            {
                Violated(primary, $"has overwritten sector {sector} of {secondary.Node}, and {copy.Node} has not saved it");
            }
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

    private void Violated(Machine primary, string what) => world.Violated(new(Promise, $"{id} of {primary.Node} {what}"));

    /// <summary>Undoes the corruption before the primary reads a range for its guest. The product cannot detect it there.</summary>
    public sealed class Reads(IBlockDevice inner, AgentParts parts) : WrappedDevice(inner)
    {
        public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
        {
            parts.World.Verifies.Heal(parts.Machine, offsetBytes, destination.Length);
            return base.ReadAsync(offsetBytes, destination);
        }
    }
}
