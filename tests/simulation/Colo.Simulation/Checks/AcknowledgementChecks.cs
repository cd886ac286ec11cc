using Colo.Contracts;
using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.Mutants;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>
/// Invariant 5: checks what would survive a crash when a write is acknowledged. A degraded write needs its dirty bit, a new generation and
/// a record that is not InSync. A replicated write needs its extent in the activity log.
/// </summary>
internal sealed class AcknowledgementChecks(SimWorld world)
{
    private const string Promise = "5 a write is tracked before it is acknowledged";

    public void Acknowledged(AgentParts parts, PrimaryReplica replica, BlockRange range)
    {
        if (parts.Process.IsDead)
        {
            return;
        }

        Machine machine = parts.Machine;
        bool isDegraded = replica.ServeState == ServeState.Degraded;
        if (isDegraded && world.Arbiter.Record is { SecondaryState: Contracts.SecondaryState.InSync } record
            && record.Term == replica.Term.Value && !world.Arbiter.IsEditedToStale)
        {
            Violated(machine, range, $"the record says {record}");
        }

        if (isDegraded)
        {
            world.Forced.AcknowledgedDegraded(machine.Node, range);
        }

        if (machine.Lineage is not { } files || (isDegraded && files.Record.Base.IsNone))
        {
            return;
        }

        for (long at = range.Offset / LineageFiles.GrainBytes * LineageFiles.GrainBytes; at < range.End; at += LineageFiles.GrainBytes)
        {
            if (isDegraded && !files.IsMarked(at))
            {
                Violated(machine, range, $"the grain at {at} has no dirty bit");
            }
            else if (!files.IsHot(at) && !(isDegraded && files.IsMarkedDurably(at)))
            {
                Violated(
                    machine, range,
                    $"the grain at {at} is not in the activity log{(isDegraded ? ", and its bit is not synced" : "")}: a crash loses it");
            }
        }

        if (isDegraded
            && world.Machines.FirstOrDefault(m => m != machine && m.Lineage?.Record.Current == files.Record.Current) is { } other)
        {
            Violated(machine, range, $"its generation {files.Record.Current} is that of {other.Node}, which lacks the write");
        }

        world.Coverage.Count(isDegraded ? "check:5 acknowledged while degraded" : "check:5 acknowledged by both");
    }

    /// <summary>Invariant 35. A later write may have replaced the content, and a power loss may have dropped it.</summary>
    /// <param name="before">Each machine's disk when the write began, with the number of its writes until then.</param>
    private void CheckCandidates(AgentParts parts, long term, BlockRange range, (Medium? Disk, long Writes)[] before)
    {
        foreach ((Machine peer, (Medium? disk, long writes)) in world.Machines.Zip(before))
        {
            if (world.Arbiter is not { IsEditedToStale: false, Record: { } record } || record.Term != term || !record.IsInSync(peer.Node)
                || parts.Process.IsDead || disk != peer.Medium || !EqualCopies.AreComparable(world, parts.Machine, peer))
            {
                continue;
            }

            world.Coverage.Count("check:35 acknowledged by a copy in sync");
            if (Enumerable.Range((int)(range.Offset / Medium.SectorBytes), (int)(range.Length / Medium.SectorBytes))
                .Any(s => !disk!.IsWrittenSince(s, writes) && !disk.Sector(s).SequenceEqual(parts.Machine.Medium!.Sector(s))))
            {
                world.Violated(new(
                    "35 a copy in sync has every acknowledged write",
                    $"{parts.Node} acknowledges a write at {range.Offset}+{range.Length} without {peer.Node}: {record}"));
            }
        }
    }

    private void Violated(Machine machine, BlockRange range, string what) =>
        world.Violated(new(Promise, $"{machine.Node} acknowledges a write at {range.Offset}+{range.Length}, and {what}"));

    /// <summary>Runs the check for each write that the replica acknowledges.</summary>
    public sealed class Watched(IBlockDevice disk, PrimaryReplica replica, AgentParts parts) : WrappedDevice(disk)
    {
        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
            LookAsync(new(offsetBytes, source.Length), Disks(), base.WriteAsync(offsetBytes, source, flags));

        public override ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
            LookAsync(range, Disks(), base.WriteZeroesAsync(range, flags));

        private (Medium?, long)[] Disks() => [.. parts.World.Machines.Select(machine => (machine.Medium, machine.Medium?.Writes ?? 0))];

        private async ValueTask<BlockStatus> LookAsync(BlockRange range, (Medium?, long)[] before, ValueTask<BlockStatus> written)
        {
            BlockStatus status = await written;
            if (status == BlockStatus.Ok)
            {
                parts.World.Acknowledgements.Acknowledged(parts, replica, range);
                parts.World.Acknowledgements.CheckCandidates(parts, replica.Term.Value, range, before);
            }

            return status;
        }
    }
}
