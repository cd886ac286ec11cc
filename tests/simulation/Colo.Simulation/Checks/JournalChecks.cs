using Colo.Blocks;
using Colo.Contracts;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>
/// A secondary's complete journal names every sector in which its primary would differ from it, if that lost power now.
/// </summary>
internal static class JournalChecks
{
    private const string Promise = "6 the secondary's journal names what a power loss may leave different";

    /// <summary>Called when a write is passed to a disk.</summary>
    public static void Writes(SimWorld world, Machine machine, long offsetBytes, byte[] content)
    {
        if (JournalFor(world, machine) is var (peer, journal))
        {
            int first = (int)(offsetBytes / Medium.SectorBytes);
            Require(world, machine, journal, Enumerable.Range(first, content.Length / Medium.SectorBytes).Where(sector =>
                !content.AsSpan((sector - first) * Medium.SectorBytes, Medium.SectorBytes).SequenceEqual(peer.Sector(sector))));
        }
    }

    /// <summary>Called when a sync point settles. The secondary will drop the writes from before the previous one.</summary>
    /// <param name="earlierWrites"><see cref="Medium.Writes"/> when that one was sent.</param>
    public static void Settles(SimWorld world, Machine machine, long earlierWrites)
    {
        if (world.Machine(machine.Lineage!.Record.PeerNode) is var peer && EqualCopies.AreComparable(world, machine, peer))
        {
            Medium own = machine.Medium!;
            Require(world, machine, [], Losable(own, peer.Medium!).Where(sector => !own.IsWrittenSince(sector, earlierWrites)));
        }
    }

    /// <summary>Called when the secondary has stored a sync point, and so may have shortened its journal.</summary>
    public static void SyncPointStored(SimWorld world, Machine machine)
    {
        if (JournalFor(world, machine) is var (peer, journal))
        {
            world.Coverage.Count("check:6 secondary's journal shortened");
            Require(world, machine, journal, Losable(machine.Medium!, peer));
        }
    }

    private static IEnumerable<int> Losable(Medium own, Medium peer) =>
        own.DirtySectors().Where(sector => !own.StableSector(sector).SequenceEqual(peer.Sector(sector)) && !peer.Rotten.Contains(sector));

    private static (Medium Peer, IReadOnlyList<BlockRange> Journal)? JournalFor(SimWorld world, Machine machine) =>
        machine is { State.Spec.Role: Role.Primary, Lineage.Record: { Attached: true, PeerNode.Length: > 0 } record }
        && world.Machine(record.PeerNode) is { IsRunning: true, Agent.Volume.Secondary.Replica: { } secondary } peer
        && EqualCopies.AreComparable(world, machine, peer)
        && secondary.ReportLineage() is { Journal: { } journal } report && record.WasLastPairedWith(peer.Node, report.Record.Current)
            ? (peer.Medium!, journal)
            : null;

    private static void Require(SimWorld world, Machine machine, IReadOnlyList<BlockRange> journal, IEnumerable<int> sectors)
    {
        foreach (int sector in sectors.Where(s => !journal.Any(new BlockRange((long)s * Medium.SectorBytes, 1).Overlaps)).Take(1))
        {
            world.Violated(new(Promise, $"sector {sector} of {machine.Node}"));
        }
    }
}
