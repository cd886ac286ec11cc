using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>
/// Invariant 6: when a primary clears a dirty bit or ends its map, the grain is on stable storage on both disks. Later guest writes are
/// exempt: on the secondary those since its last flush, on the primary those since the attach.
/// </summary>
internal sealed class ClearingChecks(SimWorld world)
{
    private const string Promise = "6 a bit is cleared only when the grain is durable on both disks";

    /// <summary>When the last successful flush of a peer was requested.</summary>
    private readonly Dictionary<(string Primary, string Peer), long> flushed = [];

    /// <summary>By primary: <see cref="Medium.Writes"/> at the last attach. The activity log covers later writes.</summary>
    private readonly Dictionary<string, long> writesAtAttach = new(StringComparer.Ordinal);

    public void Attached(Machine primary, string peer)
    {
        flushed[(primary.Node, peer)] = -1;
        writesAtAttach[primary.Node] = primary.Medium!.Writes;
    }

    public void Flushed(Machine primary, string peer, long askedAt) => flushed[(primary.Node, peer)] = askedAt;

    /// <summary>Called before the map is written.</summary>
    public void Writes(Machine machine, LineageFiles files, long offsetBytes, ReadOnlySpan<byte> bits)
    {
        if (!IsPrimary(machine) || files.Record.Base.IsNone)
        {
            return;
        }

        byte[] before = new byte[bits.Length];
        files.Read(offsetBytes, before);
        for (int i = 0; i < bits.Length; i++)
        {
            for (int bit = 0; bit < 8; bit++)
            {
                long grain = ((offsetBytes + i) * 8) + bit;
                if ((before[i] & ~bits[i] & (1 << bit)) != 0)
                {
                    Check(machine, files, grain);
                    world.Coverage.Count("check:6 cleared");
                }
            }
        }
    }

    /// <summary>Called before the lineage record is written. Ending the map clears all bits.</summary>
    public void Writes(Machine machine, LineageFiles files, LineageRecord next)
    {
        if (!IsPrimary(machine) || files.Record.Base.IsNone || !next.Base.IsNone || next.Current.IsNone
            || next.Current != files.Record.Current)
        {
            return;
        }

        for (long grain = 0; grain < files.GrainCount; grain++)
        {
            if (files.IsMarked(grain * LineageFiles.GrainBytes))
            {
                Check(machine, files, grain);
            }
        }

        if (world.Machine(files.Record.PeerNode).Medium is not null)
        {
            AncestryChecks.Equal(machine, world.Machine(files.Record.PeerNode));
        }

        world.Coverage.Count("check:6 map ended");
    }

    /// <summary>Called before the activity log is written. Until then it covers the marks that a power loss would erase.</summary>
    public void Evicts(Machine machine, LineageFiles files, IEnumerable<int> extents)
    {
        foreach (int extent in IsPrimary(machine) && !files.Record.Base.IsNone ? extents : [])
        {
            BlockRange range = ActivityLog.RangeOf(extent, files.GrainCount * LineageFiles.GrainBytes);
            for (long offset = range.Offset; offset < range.End; offset += LineageFiles.GrainBytes)
            {
                // A degraded write is marked first, and then waits until its extent is in the log again.
                if (files.Record.Attached && files.IsMarked(offset) && !files.IsMarkedDurably(offset))
                {
                    world.Violated(new("5 a mark is durable before its extent leaves the log", $"{machine.Node}, offset {offset}"));
                    return;
                }
            }
        }
    }

    /// <summary>Called before the journal is replaced. All disks in sync must be durably equal outside it.</summary>
    public void Keeps(Machine machine, BlockRange[] journal)
    {
        foreach (string node in machine.Lineage?.Record.PeerNodes ?? [])
        {
            if (machine.Agent?.Volume.Primary?.Replica.Peers.Any(peer => peer.Node == node) == true)
            {
                Keeps(machine, world.Machine(node), journal);
            }
        }
    }

    private void Keeps(Machine machine, Machine peer, BlockRange[] journal)
    {
        if (machine is not { Agent.Volume.Primary.Replica.ServeState: ServeState.Replicating, Lineage.Record.Base.IsNone: true }
            || peer is not { IsRunning: true, HasLostWrites: false, State.Spec.Role: Role.Secondary }
            || peer.State.Spec.Term != machine.State!.Spec.Term || !EqualCopies.AreComparable(world, machine, peer))
        {
            return;
        }

        world.Coverage.Count("check:6 journal shortened");
        int[] differing =
        [
            .. EqualCopies.Differing(world, machine, peer, 0, machine.Medium!.Sectors, stable: true, long.MaxValue)
                .Except(peer.Medium!.Rotten.Union(machine.Medium.Rotten))
                .Where(sector => !journal.Any(new BlockRange((long)sector * Medium.SectorBytes, Medium.SectorBytes).Overlaps)),
        ];
        if (differing is [int first, ..])
        {
            world.Violated(new("6 a range leaves the journal only when it is durable", $"{machine.Node} drops sector {first}"));
        }
    }

    private static bool IsPrimary(Machine machine) => machine.State?.Spec.Role == Role.Primary;

    private void Check(Machine machine, LineageFiles files, long grain)
    {
        Machine target = world.Machine(files.Record.PeerNode);
        if (!EqualCopies.AreComparable(world, machine, target) || !flushed.TryGetValue((machine.Node, target.Node), out long askedAt))
        {
            return;
        }

        int first = (int)(grain * LineageFiles.GrainBytes / Medium.SectorBytes);
        int end = Math.Min(first + (LineageFiles.GrainBytes / Medium.SectorBytes), machine.Medium!.Sectors);
        foreach (int sector in EqualCopies.Differing(world, machine, target, first, end, stable: true, askedAt))
        {
            world.Violated(new(Promise, $"{machine.Node} clears grain {grain}, and sector {sector} is not durable on {target.Node}"));
            return;
        }

        for (int sector = first; sector < end; sector++)
        {
            if (!machine.Medium.IsWrittenSince(sector, writesAtAttach.GetValueOrDefault(machine.Node))
                && !machine.Medium.Sector(sector).SequenceEqual(machine.Medium.StableSector(sector)))
            {
                world.Violated(new(Promise, $"{machine.Node} clears grain {grain}, but sector {sector} is not durable on its own disk"));
                return;
            }
        }
    }
}
