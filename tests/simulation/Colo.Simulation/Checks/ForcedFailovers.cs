using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>
/// Checks failovers for which the user accepts data loss. Such a failover may lose only the writes since the promoted copy was last in
/// sync. That includes writes that the former primary acknowledges until it reads the record. The loss must be reported when the former
/// primary is attached again.
/// </summary>
internal sealed class ForcedFailovers(SimWorld world)
{
    private const string Promise = "2 a forced failover loses only what was accepted, and reports it";

    /// <summary>A degraded primary polls the record once a second, and a poll times out after two seconds.</summary>
    private static readonly TimeSpan LongestOverlap = TimeSpan.FromSeconds(3.5);

    /// <summary>By term: whether the user explicitly requested LatestWrite.</summary>
    private readonly Dictionary<long, bool> accepted = [];

    /// <summary>By the term that a forced rebuild began: the term of its request. A rebuild may skip terms.</summary>
    private readonly Dictionary<long, long> requestedIn = [];

    /// <summary>By node: the possible content of a stale copy.</summary>
    private readonly Dictionary<string, StaleCopy> left = new(StringComparer.Ordinal);

    /// <summary>By node: what the disk held before a resync began to overwrite it.</summary>
    private readonly Dictionary<string, int[]> beforeResync = new(StringComparer.Ordinal);

    /// <summary>The contents from before those resyncs of a node whose end may not have been stored.</summary>
    private readonly List<(string Node, int[] Content)> beforeDoubtfulResyncs = [];

    /// <summary>By node: writes that its guest issued after a failover to another node.</summary>
    private readonly Dictionary<string, List<(int First, int Count, WriteEntry Entry)>> late = new(StringComparer.Ordinal);

    /// <summary>By node: sectors of the writes that it acknowledged while degraded.</summary>
    private readonly Dictionary<string, HashSet<int>> alone = new(StringComparer.Ordinal);

    /// <summary>Nodes whose writes a forced failover has discarded.</summary>
    private readonly HashSet<string> discarded = new(StringComparer.Ordinal);
    private readonly HashSet<string> remounted = new(StringComparer.Ordinal);

    /// <summary>After a restore of the record: the nodes with acknowledged writes that <see cref="replacedCopy"/> lacks.</summary>
    private readonly HashSet<string> newerCopies = new(StringComparer.Ordinal);
    private string replacedCopy = "";
    private string served = "";
    private long forcedTerm;

    /// <summary>The user accepts data loss for a failover from this term.</summary>
    public void Accept(long ofTerm, bool asksForLatest) => accepted[ofTerm] = asksForLatest;

    /// <summary>
    /// A restored record calls a replaced copy InSync. The product cannot avoid its promotion while the newer copies are down. But it must
    /// keep those, because no user has accepted the loss.
    /// </summary>
    public void MayPromoteReplaced(long ofTerm, Machine replaced, IEnumerable<Machine> newer)
    {
        Accept(ofTerm, asksForLatest: false);
        replacedCopy = replaced.Node;
        newerCopies.UnionWith(newer.Select(m => m.Node));
    }

    /// <summary>An edit has made a stale copy the primary. The product must keep the newer copy.</summary>
    public void ObeysSwap(VolumeRecord real, VolumeRecord edited)
    {
        Changes(real, edited, edited);
        replacedCopy = edited.Primary;
        newerCopies.Add(real.Primary);
    }

    /// <summary>
    /// With LatestWrite, a resync target serves its content from before the resync. The agent calls that its last checkpoint.
    /// </summary>
    public bool IsLatestAsked(long term) => accepted.GetValueOrDefault(TermOfRequest(term));

    /// <param name="before">The record that the product wrote last.</param>
    /// <param name="replaced">The stored record. Null if it was lost.</param>
    /// <param name="now">The new record, with a higher term.</param>
    public bool IsAccepted(VolumeRecord before, VolumeRecord? replaced, VolumeRecord now) =>
        (replaced is null ? accepted.Count > 0 : accepted.ContainsKey(replaced.Term))
            && (IsComplete(before, now.Primary) || left.ContainsKey(now.Primary) || remounted.Contains(now.Primary));

    /// <summary>The record is about to change.</summary>
    public void Changes(VolumeRecord? before, VolumeRecord? replaced, VolumeRecord now)
    {
        if (before is null)
        {
            served = now.Primary;
            return;
        }

        if (now.Term > before.Term && world.Intent.Failover is { AcceptDataLoss: true, OfTerm: var ofTerm }
            && (replaced is null || replaced.Term == ofTerm))
        {
            requestedIn[now.Term] = ofTerm;
        }

        if (now.Term > before.Term && !IsComplete(before, now.Primary) && remounted.Contains(now.Primary))
        {
            // A pool has returned over a copy that was deleted, so Promotes does not know that it is stale.
            forcedTerm = now.Term;
        }

        foreach (string node in before.Candidates.Prepend(before.Primary).Where(node => !IsComplete(now, node)))
        {
            MarkStale(node, wasPrimary: node == before.Primary);
            if (replaced?.Revision == before.Revision && !IsComplete(replaced, node))
            {
                // A person has made it Stale. The primary writes to it until it reads that.
                Rejoins(node);
            }
        }
    }

    /// <summary>The pool or disk was replaced, so the content after a forced failover to it is unknown.</summary>
    public void Remounted(Machine machine) => remounted.Add(machine.Node);

    /// <summary>True if the copy is stale, or its disk was replaced.</summary>
    public bool MayMissWrites(Machine machine) => left.ContainsKey(machine.Node) || remounted.Contains(machine.Node);

    /// <summary>True if the disk was replaced (<see cref="Remounted"/>). The record may still say InSync for the former disk.</summary>
    public bool IsUnknown(Machine machine, long term) =>
        remounted.Remove(machine.Node) && (left.ContainsKey(machine.Node) || accepted.ContainsKey(TermOfRequest(term)));

    /// <summary>A replica's files are about to be deleted. The volume itself is never deleted here.</summary>
    public void Deletes(Machine machine)
    {
        RequireExpendable(machine, "deleted");

        // A primary whose creation failed has never served.
        if (world.Arbiter.Record is { } record && IsComplete(record, machine.Node)
            && (record.Primary != machine.Node || machine.State is { MayHoldData: true }))
        {
            world.Violated(new(
                "13 a replica is deleted only with its consent",
                $"{machine.Node} deletes its copy, and the record says that it has every write: {record}"));
        }
    }

    /// <summary>A resync has made both copies equal.</summary>
    public void Synced(string primary, string secondary)
    {
        Gone(secondary);
        alone.Remove(primary);
    }

    /// <summary>Forgets a copy that was deleted or overwritten.</summary>
    public void Gone(string node)
    {
        left.Remove(node);
        beforeResync.Remove(node);
        beforeDoubtfulResyncs.RemoveAll(one => one.Node == node);
        late.Remove(node);
        discarded.Remove(node);
        alone.Remove(node);
        remounted.Remove(node);
        newerCopies.Remove(node);
    }

    /// <summary>The secondary has closed an epoch. A resync target is equal now, although the record does not say so yet.</summary>
    public void Closed(string node)
    {
        if (left.ContainsKey(node) || beforeResync.ContainsKey(node))
        {
            left[node] = new(world.Registers.Copy(), world.Registers.Now, MayHaveMore: true);
            beforeResync.Remove(node);
            beforeDoubtfulResyncs.RemoveAll(one => one.Node == node);
        }
    }

    /// <summary>The write that ends its resync has failed, but may be stored. So it has its former content or the new one.</summary>
    public void MayHaveClosed(string node)
    {
        Rejoins(node);
        beforeDoubtfulResyncs.AddRange(beforeResync.Remove(node, out int[]? older) ? [(node, older)] : []);
    }

    /// <summary>An equal copy is attached. It receives writes, even while a rebuilt record calls it Stale.</summary>
    public void Rejoins(string node)
    {
        if (left.TryGetValue(node, out StaleCopy? copy))
        {
            left[node] = copy with { MayHaveMore = true };
        }
    }

    /// <summary>A primary is about to write to a secondary that differs.</summary>
    public void ResyncBegins(Machine primary, Machine secondary, LineageReport? report)
    {
        RequireExpendable(secondary, "overwritten");
        if (secondary.Medium is { } medium)
        {
            beforeResync.TryAdd(secondary.Node, Content.ValuesOf(medium.Content));
        }

        // A report cannot name writes that are missing because an older disk was put back.
        if (report is null || !discarded.Remove(secondary.Node) || remounted.Contains(secondary.Node)
            || !alone.TryGetValue(secondary.Node, out HashSet<int>? lost))
        {
            return;
        }

        int unreported = lost.FirstOrDefault(
            s => report.Record.Base.IsNone || report.Dirty?.IsAnySet(new((long)s * Medium.SectorBytes, Medium.SectorBytes)) != true, -1);
        if (unreported >= 0 && !LineageComparison.HasUnmappedWrites(primary.Lineage!.Record, report.Record))
        {
            world.Violated(new(
                Promise,
                $"{primary.Node} overwrites {secondary.Node}, which had acknowledged a write to sector {unreported}, and "
                + "does not report it"));
        }

        world.Coverage.Count("check:2 rolled back as reported");
    }

    /// <summary>The first write to a copy without a lineage. If it misses writes, a resync begins.</summary>
    public void ResyncBeginsUnannounced(Machine secondary)
    {
        if (left.ContainsKey(secondary.Node) && secondary.Medium is { } medium)
        {
            beforeResync.TryAdd(secondary.Node, Content.ValuesOf(medium.Content));
        }
    }

    public void AcknowledgedDegraded(string node, BlockRange range)
    {
        if (!alone.TryGetValue(node, out HashSet<int>? sectors))
        {
            alone[node] = sectors = [];
        }

        sectors.UnionWith(Enumerable.Range((int)(range.Offset / Medium.SectorBytes), (int)(range.Length / Medium.SectorBytes)));
    }

    /// <summary>A guest sent a write to a primary after another node was promoted. A third copy may still take it.</summary>
    public void Late(Machine machine, int first, int count, WriteEntry entry)
    {
        foreach (Machine copy in world.Machines.Where(m => m == machine || IsAttachedTo(machine, m)))
        {
            if (!late.TryGetValue(copy.Node, out List<(int First, int Count, WriteEntry Entry)>? entries))
            {
                late[copy.Node] = entries = [];
            }

            entries.Add((first, count, entry));
        }
    }

    /// <summary>Called before a copy serves. If it is stale, the register model is reset to its content.</summary>
    /// <returns>Null if the copy is not stale. Otherwise its content from before a resync, or empty if no resync had begun.</returns>
    public int[]? Promotes(Machine machine, long term, int[]? content)
    {
        string former = served;
        served = machine.Node;
        if (former != machine.Node && left.TryGetValue(former, out StaleCopy? last) && last.WasPrimary)
        {
            // Until now the former primary and its secondary took writes.
            left.Remove(former);
            MarkStale(former, wasPrimary: true);
        }

        if (!left.Remove(machine.Node, out StaleCopy? copy))
        {
            return null;
        }

        world.Trace.Log($"{machine.Node} is promoted under term {term} although it misses writes");
        bool hasBegunResync = beforeResync.Remove(machine.Node, out int[]? older);
        older = beforeDoubtfulResyncs.Find(one => one.Node == machine.Node && one.Content.AsSpan().SequenceEqual(content)).Content ?? older;
        beforeDoubtfulResyncs.RemoveAll(one => one.Node == machine.Node);
        if (former != machine.Node)
        {
            MarkStale(former);
            if (!hasBegunResync && !copy.MayHaveMore)
            {
                // The former primary's map does not have what a resync had copied.
                discarded.Add(former);
            }
        }

        foreach ((int first, int count, WriteEntry entry) in late.Remove(
            machine.Node, out List<(int First, int Count, WriteEntry Entry)>? entries) ? entries : [])
        {
            copy.Content.Add(first, count, entry);
        }

        if (copy.MayHaveMore || copy.WasPrimary)
        {
            copy.Content.AddUnsure(world.Registers, copy.Since);
        }

        forcedTerm = term;
        world.Registers.Become(copy.Content);
        world.Coverage.Count("check:2 a copy that misses writes is promoted");
        return hasBegunResync ? older : [];
    }

    /// <summary>True if the primary of a former term could not yet have learned of the forced failover.</summary>
    public bool MayAcknowledge(Machine machine, long term)
    {
        TimeSpan since =
            world.Promotions.PromotedAt > machine.Process!.UninformedUntil ? world.Promotions.PromotedAt : machine.Process.UninformedUntil;
        return term < forcedTerm && world.Engine.Elapsed - since < LongestOverlap;
    }

    private static bool IsAttachedTo(Machine primary, Machine copy) =>
        primary.Agent?.Volume.Primary?.Replica.Peers.Any(peer => peer.Node == copy.Node) == true
        && copy.State?.Spec.Term == primary.State?.Spec.Term;

    private long TermOfRequest(long term) => requestedIn.GetValueOrDefault(term, term - 1);

    private void RequireExpendable(Machine machine, string fate)
    {
        if (served == replacedCopy && newerCopies.Remove(machine.Node) && world.Intent.Resync != machine.Node)
        {
            world.Violated(new(
                "10 a newer copy is kept", $"{machine.Node} has acknowledged writes that {served} lacks, and its copy is {fate}"));
        }
    }

    private void MarkStale(string node, bool wasPrimary = false)
    {
        Registers content = world.Registers.Copy();
        content.ForgetUnseenPromotion();
        left.TryAdd(node, new(content, world.Registers.Now, MayHaveMore: false, wasPrimary));
    }

    /// <param name="Content">The content when the copy became stale.</param>
    /// <param name="Since">When the copy became stale.</param>
    /// <param name="MayHaveMore">A primary continued to write to it.</param>
    /// <param name="WasPrimary">It was the primary, and served until it saw the new record.</param>
    private sealed record StaleCopy(Registers Content, long Since, bool MayHaveMore, bool WasPrimary = false);

    private static bool IsComplete(VolumeRecord record, string node) => record.Primary == node || record.IsInSync(node);
}
