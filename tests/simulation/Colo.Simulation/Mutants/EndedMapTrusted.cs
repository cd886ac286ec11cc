using Colo.Replication;
using Colo.Simulation.Agents;

namespace Colo.Simulation.Mutants;

/// <summary>A single copy stops marking its writes, but its stored lineage still says that the map has them all.</summary>
internal sealed class EndedMapTrusted : Mutant
{
    public override ILineageStore Wrap(ILineageStore lineage, AgentParts parts) => new KeepsBase(lineage, parts);

    private sealed class KeepsBase(ILineageStore inner, AgentParts parts) : WrappedLineage(inner)
    {
        public override ValueTask WriteAsync(LineageRecord record) => base.WriteAsync(
            record is { Base.IsNone: true, ServedAlone: true } ? record with { Base = parts.Machine.Lineage!.Record.Base } : record);
    }
}
