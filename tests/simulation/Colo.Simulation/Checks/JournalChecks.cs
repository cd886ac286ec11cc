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
        int first = (int)(offsetBytes / Medium.SectorBytes);
        IEnumerable<int> Differing(Medium peer) => Enumerable.Range(first, content.Length / Medium.SectorBytes).Where(sector =>
            !content.AsSpan((sector - first) * Medium.SectorBytes, Medium.SectorBytes).SequenceEqual(peer.Sector(sector)));
        foreach ((Medium peer, IReadOnlyList<BlockRange> journal) in JournalsFor(world, machine, peer => Differing(peer).Any()))
        {
            Require(world, machine, journal, Differing(peer));
        }
    }

    /// <summary>Called when a sync point settles. The secondary will drop the writes from before the previous one.</summary>
    /// <param name="earlierWrites"><see cref="Medium.Writes"/> when that one was sent.</param>
    public static void Settles(SimWorld world, Machine machine, Machine peer, long earlierWrites)
    {
        if (Covers(world, machine, peer) && EqualCopies.AreComparable(world, machine, peer))
        {
            Medium own = machine.Medium!;
            Require(world, machine, [], Losable(own, peer.Medium!).Where(sector => !own.IsWrittenSince(sector, earlierWrites)));
        }
    }

    /// <summary>Called when the secondary has stored a sync point, and so may have shortened its journal.</summary>
    public static void SyncPointStored(SimWorld world, Machine machine)
    {
        foreach ((Medium peer, IReadOnlyList<BlockRange> journal) in JournalsFor(world, machine, _ => true))
        {
            world.Coverage.Count("check:6 secondary's journal shortened");
            Require(world, machine, journal, Losable(machine.Medium!, peer));
        }
    }

    private static IEnumerable<int> Losable(Medium own, Medium peer) =>
        own.DirtySectors().Where(sector => !own.StableSector(sector).SequenceEqual(peer.Sector(sector)) && !peer.Rotten.Contains(sector));

    /// <summary>True for the partner, and for a further peer that can take over.</summary>
    private static bool Covers(SimWorld world, Machine machine, Machine peer) => machine.Lineage!.Record.PeerNode == peer.Node
        || (world.Arbiter.Record is { } record && record.Primary == machine.Node && record.IsInSync(peer.Node));

    /// <param name="isNeeded">A report sorts the whole journal, which is too slow for each write.</param>
    private static IEnumerable<(Medium Peer, IReadOnlyList<BlockRange> Journal)> JournalsFor(
        SimWorld world, Machine machine, Func<Medium, bool> isNeeded)
    {
        foreach (Machine peer in world.Machines)
        {
            if (machine is { State.Spec.Role: Role.Primary, Lineage.Record: { Attached: true } record }
                && peer is { IsRunning: true, Agent.Volume.Secondary.Replica: { } secondary }
                && Covers(world, machine, peer)
                && EqualCopies.AreComparable(world, machine, peer)
                && isNeeded(peer.Medium!)
                && secondary.ReportLineage() is { Journal: { } journal } report
                && (record.PeerNode == peer.Node
                    ? record.WasLastPairedWith(peer.Node, report.Record.Current)
                    : report.Record.Current == record.Current))
            {
                yield return (peer.Medium!, journal);
            }
        }
    }

    private static void Require(SimWorld world, Machine machine, IReadOnlyList<BlockRange> journal, IEnumerable<int> sectors)
    {
        foreach (int sector in sectors.Where(s => !journal.Any(new BlockRange((long)s * Medium.SectorBytes, 1).Overlaps)).Take(1))
        {
            world.Violated(new(Promise, $"sector {sector} of {machine.Node}"));
        }
    }
}
