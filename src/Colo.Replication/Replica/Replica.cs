using Colo.Blocks;
using Colo.Contracts;
using Microsoft.Extensions.Logging;
using static Colo.Replication.VolumeFaultException;

namespace Colo.Replication;

/// <summary>
/// One copy of a volume on this node. The public methods are the calls of the control plane. No guest request passes through here.
/// Each stage of its life has a partial file. Node/ has the interfaces that the agent and the simulator implement.
/// </summary>
/// <remarks>Calls that open, attach or close run one at a time, under the gate. The status may be read at any time. A change is stored in
/// the metadata before it takes effect.</remarks>
public sealed partial class Replica
{
    private readonly IReplicaEnvironment environment;
    private readonly string uid;
    private readonly string pool;
    private readonly SemaphoreSlim gate = new(1, 1);
    private readonly IReplicaFiles files;
    private readonly ReplicaMetadata metadata;
    private readonly ILogger log;
    private Task background = Task.CompletedTask;
    private volatile PrimaryRole? primary;
    private volatile SecondaryRole? secondary;
    private volatile CopyFault? fault;

    /// <summary>Why this former primary was closed. Null unless another node replaced it.</summary>
    private volatile string? replaced;
    private volatile IReplicaLineageFiles? lineageFiles;
    private ReplicaLineage? lineage;

    /// <summary>A flush failed before the close. The next open starts a new life, so that the primary copies the unflushed data.</summary>
    private bool lostWrites;

    /// <summary><see cref="PrimaryReplica.HasUnreportedLoss"/> at the close. Null if another process closed the replica.</summary>
    private bool? hasUnreportedLoss;

    public Replica(IReplicaEnvironment environment, string uid, string pool)
    {
        (this.environment, this.uid, this.pool) = (environment, uid, pool);
        files = environment.FilesOf(pool, uid);
        metadata = new ReplicaMetadata(files.OpenState(), environment.Time, Halt);
        log = environment.Logs.CreateLogger<Replica>();
    }

    public string Uid => uid;

    public string Pool => pool;

    /// <summary>Null until the metadata has been read or created.</summary>
    public ReplicaSpec? Spec => metadata.Known?.Spec;

    public long SizeBytes => Spec?.SizeBytes ?? 0;

    /// <summary>False before the first Prepare, and after Release or Delete. A released primary counts again once it is fenced.</summary>
    public bool HasReplica => (metadata.Known is { } known && (!known.Released || replaced is not null)) || fault is not null;

    // The simulator's checks use these three.
    internal PrimaryRole? Primary => primary;

    internal SecondaryRole? Secondary => secondary;

    internal string? Fault => fault?.Message;

    private bool IsOpen => primary is not null || secondary is not null;

    private TimeSpan Drain => environment.Limits.DrainTimeout;

    private void RequireTerm(long term, bool mayRaise = false)
    {
        if (metadata.Known is not { } known)
        {
            return;
        }

        if (term < known.HighestTerm)
        {
            throw new VolumeFaultException(
                VolumeFaultKind.StaleTerm,
                $"term {term} of volume {uid} is outdated: node {environment.NodeName} has seen term {known.HighestTerm}");
        }

        RefuseIf(
            term > known.Spec.Term && !mayRaise,
            $"the replica of volume {uid} has term {known.Spec.Term}. Call Prepare (or Stop with failover) with term {term} first");
    }

    private Task SerialAsync(Func<Task> work) => SerialAsync(work, CancellationToken.None);

    private async Task SerialAsync(Func<Task> work, CancellationToken token)
    {
        using Scope locked = await gate.LockAsync(token);
        try
        {
            await work();
        }
        catch (InvariantException bug)
        {
            Halt(bug);
            throw;
        }
    }

    private GuardedRecordStore RecordsOf(ReplicaSpec spec) => new(environment.RecordsOf(spec), metadata, environment.NodeName);

    private PrimaryRole RequirePrimary() => primary ?? throw NotServing();

    private void SetFault(CopyFault reason)
    {
        files.NoteRejection(true);
        fault = reason;
        log.Faulted(uid, reason.Message);
    }

    private void ClearFault() => fault = null;

    private VolumeFaultException NotServing() => new(
        VolumeFaultKind.Precondition,
        fault is not null ? $"volume {uid} is out of service: {Fault}"
        : secondary is not null ? $"volume {uid} is a secondary here: this call is for its primary"
        : $"volume {uid} is not open");

    private VolumeFaultException NoReplica() => new(VolumeFaultKind.NotFound, $"there is no replica of volume {uid} in pool {pool}");
}
