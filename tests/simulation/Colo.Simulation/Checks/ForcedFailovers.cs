using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>
/// Failovers for which a person accepts the loss of writes. For each copy that misses writes, this class knows what the copy held when the record
/// last called it complete. A forced failover to it loses the writes since then and no others. They are reported when the former primary is attached
/// again. Until the former primary has read the record, it may acknowledge writes, which are lost too.
/// </summary>
internal sealed class ForcedFailovers(SimWorld world)
{
    private const string Promise = "2 a forced failover loses only what was accepted, and reports it";

    /// <summary>A primary without a secondary reads the record once a second. A read that gets no answer ends after two seconds.</summary>
    private static readonly TimeSpan LongestOverlap = TimeSpan.FromSeconds(3.5);

    /// <summary>By the record's term: whether the latest write was asked for by name.</summary>
    private readonly Dictionary<long, bool> accepted = [];

    /// <summary>By node: what a copy that misses writes may hold, and since when it misses them.</summary>
    private readonly Dictionary<string, LeftCopy> left = new(StringComparer.Ordinal);

    /// <summary>By node: what the disk held before a resync began to overwrite it.</summary>
    private readonly Dictionary<string, int[]> beforeResync = new(StringComparer.Ordinal);

    /// <summary>By node: writes that its guest asked for after another node had taken over.</summary>
    private readonly Dictionary<string, List<(int First, int Count, WriteEntry Entry)>> late = new(StringComparer.Ordinal);

    /// <summary>By node: sectors of which it has acknowledged writes without a secondary.</summary>
    private readonly Dictionary<string, HashSet<int>> alone = new(StringComparer.Ordinal);

    /// <summary>Nodes whose writes a forced failover has given up.</summary>
    private readonly HashSet<string> givenUp = new(StringComparer.Ordinal);
    private readonly HashSet<string> remounted = new(StringComparer.Ordinal);
    private string served = "";
    private long forcedTerm;

    /// <summary>A person names the volume and accepts the loss, if the record is of that term.</summary>
    public void Accept(long ofTerm, bool asksForLatest) => accepted[ofTerm] = asksForLatest;

    /// <summary>The latest write was asked for. A copy that has begun a resync then serves what it held before, which the agent calls its last checkpoint.</summary>
    public bool IsLatestAsked(long term) => accepted.GetValueOrDefault(term - 1);

    /// <param name="before">As the product wrote it last.</param>
    /// <param name="replaced">As it was read. Null: it was gone.</param>
    /// <param name="now">Of a higher term.</param>
    public bool IsAccepted(VolumeRecord before, VolumeRecord? replaced, VolumeRecord now) =>
        (replaced is null ? accepted.Count > 0 : accepted.ContainsKey(replaced.Term)) && (IsComplete(before, now.Primary) || left.ContainsKey(now.Primary));

    /// <summary>The record is about to change.</summary>
    public void Changes(VolumeRecord? before, VolumeRecord now)
    {
        if (before is null)
        {
            served = now.Primary;
            return;
        }

        foreach (string node in new[] { before.Primary, before.Secondary }.Where(n => n.Length > 0 && IsComplete(before, n) && !IsComplete(now, n)))
        {
            Leave(node, wroteOn: node == before.Primary);
        }
    }

    /// <summary>Another pool or disk took the place of the newest one. Nobody knows what a forced failover to it serves, except that it is one moment.</summary>
    public void Remounted(Machine machine) => remounted.Add(machine.Node);

    /// <summary>This copy is about to serve. True: see <see cref="Remounted"/>. The record may still call it in sync, because its new disk was.</summary>
    public bool IsUnknown(Machine machine, long term) => remounted.Remove(machine.Node) && (left.ContainsKey(machine.Node) || accepted.ContainsKey(term - 1));

    /// <summary>A replica's files are about to be deleted. The volume itself is never deleted here.</summary>
    public void Deletes(Machine machine)
    {
        // A primary whose creation failed has never served.
        if (world.Arbiter.Record is { } record && IsComplete(record, machine.Node) && (record.Primary != machine.Node || machine.State is { MayHoldData: true }))
        {
            world.Violated(new("13 a replica is deleted only with its consent", $"{machine.Node} deletes its copy, and the record says that it has every write: {record}"));
        }
    }

    /// <summary>A resync has made both copies equal.</summary>
    public void Filled(string primary, string secondary)
    {
        Gone(secondary);
        alone.Remove(primary);
    }

    /// <summary>What this copy had is no more.</summary>
    public void Gone(string node)
    {
        left.Remove(node);
        beforeResync.Remove(node);
        late.Remove(node);
        givenUp.Remove(node);
        alone.Remove(node);
        remounted.Remove(node);
    }

    /// <summary>The secondary has closed an epoch. If it was being filled, it is equal now, and the record does not say so yet.</summary>
    public void Closed(string node)
    {
        if (left.ContainsKey(node))
        {
            left[node] = new(world.Registers.Copy(), world.Registers.Now, MayHaveMore: true);
            beforeResync.Remove(node);
        }
    }

    /// <summary>A primary is about to write to a secondary that differs.</summary>
    public void Fills(Machine primary, Machine secondary, LineageReport? report)
    {
        if (secondary.Medium is { } medium)
        {
            beforeResync.TryAdd(secondary.Node, Content.ValuesOf(medium.Content));
        }

        // A report cannot name writes that are missing because an older disk was put back.
        if (report is null || !givenUp.Remove(secondary.Node) || remounted.Contains(secondary.Node)
            || !alone.TryGetValue(secondary.Node, out HashSet<int>? lost))
        {
            return;
        }

        int unreported = lost.FirstOrDefault(s => report.Record.Base.IsNone || report.Dirty?.IsAnySet(new((long)s * Medium.SectorBytes, Medium.SectorBytes)) != true, -1);
        if (unreported >= 0)
        {
            world.Violated(new(Promise, $"{primary.Node} overwrites {secondary.Node}, which had acknowledged a write to sector {unreported}, and does not report it"));
        }

        world.Coverage.Count("check:2 rolled back as reported");
    }

    /// <summary>The first write to a copy without a lineage. If it misses writes, a resync begins.</summary>
    public void FillsUnannounced(Machine secondary)
    {
        if (left.ContainsKey(secondary.Node) && secondary.Medium is { } medium)
        {
            beforeResync.TryAdd(secondary.Node, Content.ValuesOf(medium.Content));
        }
    }

    /// <summary>Only this node has that write, whatever its term.</summary>
    public void AcknowledgedAlone(string node, BlockRange range)
    {
        if (!alone.TryGetValue(node, out HashSet<int>? sectors))
        {
            alone[node] = sectors = [];
        }

        sectors.UnionWith(Enumerable.Range((int)(range.Offset / Medium.SectorBytes), (int)(range.Length / Medium.SectorBytes)));
    }

    /// <summary>A guest asked a primary for a write after another one had been promoted.</summary>
    public void Late(Machine machine, int first, int count, WriteEntry entry)
    {
        if (!late.TryGetValue(machine.Node, out List<(int First, int Count, WriteEntry Entry)>? entries))
        {
            late[machine.Node] = entries = [];
        }

        entries.Add((first, count, entry));
    }

    /// <summary>This copy is about to serve. If it misses writes, the guest goes on from what it held before them.</summary>
    /// <returns>Null: it misses none. Otherwise what its disk held before a resync began; empty if none had begun.</returns>
    public int[]? Promotes(Machine machine, long term)
    {
        string former = served;
        served = machine.Node;
        if (former != machine.Node && left.TryGetValue(former, out LeftCopy? last) && last.WroteOn)
        {
            // Until now the former primary and its secondary took writes.
            left.Remove(former);
            Leave(former, wroteOn: true);
        }

        if (!left.Remove(machine.Node, out LeftCopy? copy))
        {
            return null;
        }

        world.Trace.Say($"{machine.Node} misses writes, and is promoted under term {term} all the same");
        bool hasBegunResync = beforeResync.Remove(machine.Node, out int[]? older);
        if (former != machine.Node)
        {
            Leave(former);
            if (!hasBegunResync && !copy.MayHaveMore)
            {
                // The former primary's map does not have what a resync had copied.
                givenUp.Add(former);
            }
        }

        foreach ((int first, int count, WriteEntry entry) in late.Remove(machine.Node, out List<(int First, int Count, WriteEntry Entry)>? entries) ? entries : [])
        {
            copy.Content.Add(first, count, entry);
        }

        if (copy.MayHaveMore || copy.WroteOn)
        {
            copy.Content.AddUnsure(world.Registers, copy.Since);
        }

        forcedTerm = term;
        world.Registers.Become(copy.Content);
        world.Coverage.Count("check:2 a copy that misses writes is promoted");
        return hasBegunResync ? older : [];
    }

    /// <summary>The primary of a former term has just acknowledged a write. True: nobody could have stopped it sooner.</summary>
    public bool MayAcknowledge(Machine machine, long term)
    {
        TimeSpan since = world.Lives.PromotedAt > machine.Process!.UninformedUntil ? world.Lives.PromotedAt : machine.Process.UninformedUntil;
        return term < forcedTerm && world.Engine.Elapsed - since < LongestOverlap;
    }

    private void Leave(string node, bool wroteOn = false)
    {
        Registers content = world.Registers.Copy();
        content.ForgetUnseenPromotion();
        left.TryAdd(node, new(content, world.Registers.Now, MayHaveMore: false, wroteOn));
    }

    /// <param name="Content">What it held at least.</param>
    /// <param name="Since">From then on it may miss writes.</param>
    /// <param name="MayHaveMore">A primary went on writing to it.</param>
    /// <param name="WroteOn">It was the primary, and served until it saw the new record.</param>
    private sealed record LeftCopy(Registers Content, long Since, bool MayHaveMore, bool WroteOn = false);

    private static bool IsComplete(VolumeRecord record, string node) =>
        record.Primary == node || (record.Secondary == node && record.SecondaryState == SecondaryState.InSync);
}
