using System.Text;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.Checks;
using Colo.Simulation.Mutants;
using Colo.Simulation.World;

namespace Colo.Simulation.Transcripts;

/// <summary>
/// Describes what crosses the product's boundaries. It sits where a planted bug would, but changes nothing. A message appears when it is
/// sent, and a change when it is stored. It leaves out times, polls, successful answers and local reads.
/// </summary>
internal sealed class Narrator : Mutant
{
    private readonly Dictionary<string, string> generations = new(StringComparer.Ordinal);
    private readonly List<string> lines = [];

    /// <summary>Null until the world exists.</summary>
    public SimWorld? World { get; set; }

    public TimeSpan LastLineAt { get; private set; }

    public bool IsMuted { get; set; }

    public static string Blocks(long offsetBytes, long lengthBytes) =>
        (offsetBytes / Medium.BlockBytes, (offsetBytes + lengthBytes - 1) / Medium.BlockBytes) is var (first, last) && first == last
            ? $"block {first}"
            : $"blocks {first} to {last}";

    /// <summary>Each write of the guest has its own letter as content.</summary>
    public static string Letter(int value) => value switch
    {
        0 => "zeroes",
        < 0 => "garbage",
        _ => $"\"{(char)('A' + value - 1)}\"",
    };

    public static string Describe(long offsetBytes, ReadOnlySpan<byte> content) => Blocks(offsetBytes, content.Length) + " = "
        + string.Join(", ", Content.ValuesOf(content, (int)(offsetBytes / Medium.SectorBytes)).Distinct().Select(Letter));

    public void Say(string who, string what)
    {
        string line = $"  {who,-18}{what}";
        LastLineAt = World!.Engine.Elapsed;
        if (!IsMuted && what.Length > 0 && lines.LastOrDefault() != line)
        {
            lines.Add(line);
        }
    }

    public void MoveLinesTo(StringBuilder text)
    {
        lines.ForEach(line => text.Append(line).Append('\n'));
        lines.Clear();
    }

    /// <summary>Numbers the generations in the order in which the reader meets them.</summary>
    public string NameOf(string generation)
    {
        _ = IsMuted || generations.TryAdd(generation, $"G{generations.Count + 1}");
        return generations.GetValueOrDefault(generation, "");
    }

    public string NameOf(GenerationId generation) => NameOf(generation.ToString());

    public override IBlockDevice Wrap(IBlockDevice disk, Role role, AgentParts parts) => new NarratedDisk(disk, this, parts.Node);

    public override IBlockDevice WrapLayer(IBlockDevice file, AgentParts parts) => new NarratedLayer(file, this, parts.Node);

    public override IBufferStore Wrap(IBufferStore epochs, AgentParts parts) => new WrappedEpochs(
        epochs, pair => pair with { Hidden = new NarratedBuffer(pair.Hidden, this, parts.Node) })
    {
        Changed = record => Say(parts.Node, StoredChanges.Of(record)),
    };

    public override ILineageStore Wrap(ILineageStore lineage, AgentParts parts) => new NarratedLineage(lineage, this, parts.Machine);

    public override IReplicationLink Wrap(IReplicationLink link, AgentParts parts) => new NarratedLink(link, this, parts.Machine);

    public override IVolumeRecordStore WrapOfAgent(IVolumeRecordStore record) => Narrate(record, stored => stored.Primary);

    public override IVolumeRecordStore Wrap(IVolumeRecordStore record) => Narrate(record, _ => "operator");

    public override object Change(object call, Replica replica)
    {
        if (Describe(call) is { } text)
        {
            Say($"operator > {World!.Machines.Single(machine => machine.Agent!.Volume == replica).Node}", text);
        }

        return call;
    }

    private static string? Describe(object call) => call switch
    {
        StatusRequest or ListSnapshotsRequest => null,
        PrepareRequest prepare => $"prepare as {prepare.Role.ToString().ToLowerInvariant()} of term {prepare.Volume.Term}",
        StartRequest => "start",
        CheckPromotionRequest => "could you take over?",
        StopRequest stop => stop.Failover ? $"take over in term {stop.Volume.Term}" : "stop serving",
        AttachSecondaryRequest attach => $"attach {attach.Peer.Node}",
        DetachSecondaryRequest detach => $"detach {(detach.Node.Length > 0 ? detach.Node : "every secondary")}",
        CheckpointRequest => "take a checkpoint",
        VerifyRequest => "verify the copies",
        CutSnapshotRequest cut => $"cut a snapshot, step {cut.Step}",
        ReleaseRequest => "close your copy",
        DeleteRequest => "delete your copy",
        _ => call.GetType().Name,
    };

    private WrappedUpdates Narrate(IVolumeRecordStore record, Func<VolumeRecord, string> writer) => new(record, async (old, next, send) =>
    {
        RecordChange change = await send(next);
        Say($"{writer(next)} > record", change is (true, _) ? StoredChanges.Of(old, next, this) : "a change, which is rejected");
        return change;
    });
}
