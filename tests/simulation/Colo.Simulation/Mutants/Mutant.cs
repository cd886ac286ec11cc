using Colo.Blocks;
using Colo.Contracts;
using Colo.Control;
using Colo.Replication;
using Colo.Simulation.Agents;

namespace Colo.Simulation.Mutants;

/// <summary>A bug that is planted on purpose, between the product and what it is handed; this one plants none. A simulator that does not find
/// one of these within a bounded number of seeds would not find the like in the product either.</summary>
internal class Mutant
{
    public static Mutant None { get; } = new();

    public static Mutant Named(string? name) => name is null ? None
        : Planted.All.TryGetValue(name, out Func<Mutant>? plant) ? plant()
        : throw new FormatException($"there is no mutant {name}; there are {string.Join(", ", Planted.All.Keys)}");

    /// <summary>A promotion ends the connections of the primary before.</summary>
    public bool CutsFormerPrimary { get; init; } = true;

    /// <summary>A new connection of a primary ends the one before.</summary>
    public bool CutsFormerConnection { get; init; } = true;

    /// <summary>What a guest had asked for ends with its connection, and the next guest waits for that.</summary>
    public bool EndsRequestsWithGuest { get; init; } = true;

    /// <summary>When another guest comes, a former one has to show that it lives before its next request begins.</summary>
    public bool DoubtsGuests { get; init; } = true;

    /// <summary>A pool that was unmounted under a replica may have lost what was not flushed.</summary>
    public bool SeesRemounts { get; init; } = true;

    /// <summary>A replica distrusts its disk after any failed flush, not only after a flush of the guest.</summary>
    public bool SeesFailedFlush { get; init; } = true;

    /// <summary>False: the state counts as written while the disk hangs.</summary>
    public bool WaitsForState { get; init; } = true;

    /// <summary>A call of the control plane, as the agent gets it.</summary>
    public virtual object Change(object call) => call;

    /// <summary>The record as an agent reads and changes it.</summary>
    public virtual IVolumeRecordStore WrapOfAgent(IVolumeRecordStore record) => record;

    public virtual IBlockDevice Wrap(IBlockDevice disk, Role role, AgentParts parts) => disk;

    public virtual IBufferStore Wrap(IBufferStore epochs, AgentParts parts) => epochs;

    public virtual ILineageStore Wrap(ILineageStore lineage, AgentParts parts) => lineage;

    /// <summary>A generation that was drawn.</summary>
    public virtual GenerationId Draw(GenerationId drawn, AgentParts parts) => drawn;

    /// <summary>The way to the secondary, on the primary's side.</summary>
    public virtual IReplicationLink Wrap(IReplicationLink link, AgentParts parts) => link;

    /// <summary>What a primary writes to, on the secondary's side.</summary>
    public virtual IBlockDevice Wrap(ReplicationTarget target, AgentParts parts) => target;

    /// <summary>What the guest uses.</summary>
    public virtual IBlockDevice WrapGuest(IBlockDevice replica, AgentParts parts) => replica;

    /// <summary>The record as the control plane reads and changes it.</summary>
    public virtual IVolumeRecordStore Wrap(IVolumeRecordStore record) => record;

    /// <summary>What the control plane sees.</summary>
    public virtual ObservedAgent Change(ObservedAgent sight) => sight;
}
