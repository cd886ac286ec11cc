using Colo.Blocks;
using Colo.Contracts;
using Colo.Control;
using Colo.Replication;
using Colo.Simulation.Agents;

namespace Colo.Simulation.Mutants;

/// <summary>
/// A bug that is planted between the product and its environment, to prove that the simulator finds bugs of this kind. The base class
/// plants none.
/// </summary>
internal class Mutant
{
    public static Mutant None { get; } = new();

    public static Mutant Named(string? name) => name is null ? None
        : Planted.All.TryGetValue(name, out Func<Mutant>? plant) ? plant()
        : throw new FormatException($"unknown mutant {name}; choose one of {string.Join(", ", Planted.All.Keys)}");

    /// <summary>A promotion closes the former primary's connections.</summary>
    public bool CutsFormerPrimary { get; init; } = true;

    /// <summary>A primary's new connection closes its former one.</summary>
    public bool CutsFormerConnection { get; init; } = true;

    /// <summary>The first seed whose users can show this bug.</summary>
    public long FirstSeed { get; init; } = 1;

    /// <summary>A consumer's new connection closes its former one.</summary>
    public bool CutsFormerFront { get; init; } = true;

    /// <summary>A guest's fence closes the links of guests on other nodes.</summary>
    public bool CutsRemoteGuests { get; init; } = true;

    /// <summary>A guest's requests end with its connection, and the next guest waits for that.</summary>
    public bool EndsRequestsWithGuest { get; init; } = true;

    /// <summary>After another guest has connected, a former one must prove that it is alive before its next request.</summary>
    public bool ProbesFormerGuests { get; init; } = true;

    /// <summary>A pool that was unmounted under a replica may have lost what was not flushed.</summary>
    public bool SeesRemounts { get; init; } = true;

    public bool PacesWrites { get; init; } = true;

    /// <summary>If false, a predicted commit is a plain write, although its flush is skipped.</summary>
    public bool CommitsWithFua { get; init; } = true;

    /// <summary>A replica distrusts its disk after any failed flush, not only after a flush of the guest.</summary>
    public bool SeesFailedFlush { get; init; } = true;

    /// <summary>A replica distrusts its unflushed writes if the last process died in a flush.</summary>
    public bool SeesInterruptedFlush { get; init; } = true;

    /// <summary>A secondary drops a page cache that may differ from its medium, before a resync compares it.</summary>
    public bool DropsCache { get; init; } = true;

    /// <summary>If false, a write of the state file succeeds while the disk hangs.</summary>
    public bool WaitsForState { get; init; } = true;

    /// <summary>If false, the trigger's image takes a write without a checkpoint.</summary>
    public bool TriggersCheckpoints { get; init; } = true;

    /// <summary>If false, the target of a migration is served like any guest, so its first read fences the source.</summary>
    public bool GuardsIncoming { get; init; } = true;

    /// <summary>If false, the disk does not store that a migration was cancelled.</summary>
    public bool DropsTargets { get; init; } = true;

    /// <summary>If false, an open ignores the writes that a crashed process had deferred.</summary>
    public bool ReplaysDeferredWrites { get; init; } = true;

    /// <summary>If false, a verify overwrites a differing block without a copy of it.</summary>
    public bool SavesBlocks { get; init; } = true;

    /// <summary>If false, an open finds checksums in the page cache whose writeback has failed.</summary>
    public bool DropsCacheOfChecksums { get; init; } = true;

    public virtual IBlockDevice WrapLayer(IBlockDevice file, AgentParts parts) => file;

    public virtual IBlockDevice WrapChecksums(IBlockDevice file, World.Medium content) => file;

    /// <summary>Changes the ID that an object records for a new snapshot.</summary>
    public virtual string Recorded(string id) => id;

    /// <summary>Changes the list of differences between two snapshots.</summary>
    public virtual DirtyBitmap Change(DirtyBitmap changes) => changes;

    public virtual object Change(object call, Replica replica) => Change(call);

    /// <summary>Called before the agent handles a call to stop or promote its replica.</summary>
    public virtual void BeforeStop(Replica replica)
    {
    }

    /// <summary>The promoted disk is served when the returned task completes.</summary>
    public virtual Task AfterPromotionAsync(Task checks, AgentParts parts) => checks;

    /// <summary>Changes a call before the agent handles it.</summary>
    public virtual object Change(object call) => call;

    /// <summary>Wraps the record store of an agent.</summary>
    public virtual IVolumeRecordStore WrapOfAgent(IVolumeRecordStore record) => record;

    /// <summary>Wraps the record store with which a primary checks its consumers.</summary>
    public virtual IVolumeRecordStore WrapOfGate(IVolumeRecordStore record) => record;

    public virtual IBlockDevice Wrap(IBlockDevice disk, Role role, AgentParts parts) => disk;

    public virtual IBufferStore Wrap(IBufferStore epochs, AgentParts parts) => epochs;

    public virtual ILineageStore Wrap(ILineageStore lineage, AgentParts parts) => lineage;

    /// <summary>Changes a new generation ID.</summary>
    public virtual GenerationId Draw(GenerationId drawn, AgentParts parts) => drawn;

    public virtual IReplicationLink Wrap(IReplicationLink link, AgentParts parts) => link;

    public virtual IBlockDevice Wrap(ReplicationTarget target, AgentParts parts) => target;

    public virtual IBlockDevice WrapGuest(IBlockDevice replica, AgentParts parts) => replica;

    /// <summary>Wraps the record store of the control plane.</summary>
    public virtual IVolumeRecordStore Wrap(IVolumeRecordStore record) => record;

    public virtual VolumePlan Change(VolumePlan plan, VolumeRecord? record) => plan;

    public virtual ObservedAgent Change(ObservedAgent observed) => observed;
}
