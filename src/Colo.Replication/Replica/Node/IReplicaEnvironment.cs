using Colo.Blocks;
using Colo.Contracts;
using Microsoft.Extensions.Logging;

namespace Colo.Replication;

/// <summary>
/// The files, connections and record that a replica gets from its node. The simulator supplies its own, so that it runs the product's code.
/// </summary>
public interface IReplicaEnvironment
{
    string NodeName { get; }

    ReplicaLimits Limits { get; }

    TimeProvider Time { get; }

    ILoggerFactory Logs { get; }

    IReplicationExports Replication { get; }

    string ReplicationAddress { get; }

    IReplicaFiles FilesOf(string pool, string uid);

    IVolumeRecordStore RecordsOf(ReplicaSpec spec);

    /// <summary>Precedes a poll of a record that no guest waits for. The node limits the rate of all such polls.</summary>
    Task WaitForPollTurnAsync(CancellationToken token) => Task.CompletedTask;

    Task<ISecondaryConnection> ConnectAsync(PeerSpec peer, string uid, long term, CancellationToken token);

    void TlsFailed(PeerSpec peer, string reason)
    {
    }

    /// <summary>Serves the disk on its own unix socket, and over TCP if the spec says so. The caller keeps ownership of the disk.</summary>
    Task<IGuestExport> ServeAsync(ReplicaSpec spec, IBlockDevice disk);

    /// <summary>Like <see cref="ServeAsync"/>, and also serves the consumers that the record names.</summary>
    Task<IGuestExport> ServePrimaryAsync(ServedPrimary primary) => ServeAsync(primary.Spec, primary.Replica);

    /// <summary>Like <see cref="ServeAsync"/>, but admits no guest while the replica waits for its fill.</summary>
    Task<IGuestExport> ServeSecondaryAsync(ReplicaMetadata metadata, IReplicaFiles files, IBlockDevice disk) =>
        ServeAsync(metadata.Current.Spec, disk);

    string GuestTcpUri(string uid);

    string NewLife() => Guid.NewGuid().ToString("N");

    GenerationId NewGeneration() => GenerationId.New();

    /// <summary>Lets the simulator add its checks to the observer.</summary>
    IReplicationObserver Observe(Role role, ReplicaObserver observer) => observer;

    /// <summary>Called after a promotion, before the first request of a guest.</summary>
    Task PromotedAsync(ReplicaSpec spec, IBlockDevice served) => Task.CompletedTask;
}

/// <param name="Records">Rejects a record that is older than one that this replica has seen.</param>
/// <param name="Life">See <see cref="StoredReplica.Generation"/>.</param>
/// <param name="Before">The lineage as it was before this primary was opened.</param>
public sealed record ServedPrimary(ReplicaSpec Spec, PrimaryReplica Replica, IVolumeRecordStore Records, string Life, LineageRecord Before)
{
    /// <summary>See <see cref="StoredReplica.Fill"/>. A read of <see cref="Records"/> updates it.</summary>
    public Func<bool> AwaitsFill { get; init; } = () => false;

    /// <summary>False if the volume started empty, and was never reverted.</summary>
    public Func<bool> HasFill { get; init; } = () => false;

    /// <summary>See <see cref="StoredReplica.FillRound"/>.</summary>
    public Func<long> FillRound { get; init; } = () => 0;

    public LayeredDisk? Snapshots { get; init; }

    /// <summary>The directory of the replica's files.</summary>
    public string Directory { get; init; } = "";
}

public sealed record ReplicaLimits
{
    public required TimeSpan PeerTimeout { get; init; }

    /// <summary>
    /// How long a copy that may have lost acknowledged writes in a power failure waits for the other copy to take over. The operator needs
    /// a few seconds, or up to half a minute if its leader's node failed too. After that the copy serves what it has, which includes every
    /// flushed write. Otherwise the volume would need both nodes back after both lost power.
    /// </summary>
    public TimeSpan TakeoverTimeout { get; init; } = TimeSpan.FromSeconds(30);

    public required TimeSpan RetryInterval { get; init; }

    public required TimeSpan DrainTimeout { get; init; }

    public int ResyncChunkBytes { get; init; } = PrimaryReplicaOptions.DefaultResyncChunkBytes;

    public long ResyncSettleBytes { get; init; } = PrimaryReplicaOptions.DefaultResyncSettleBytes;

    public long MinSkippedHoleBytes { get; init; } = PrimaryReplicaOptions.DefaultResyncChunkBytes;

    public long WriteWindowBytes { get; init; } = WritePacer.DefaultWindowBytes;

    public long JournalBytes { get; init; } = PrimaryReplicaOptions.DefaultJournalBytes;
}

public interface IGuestExport
{
    int Connections { get; }

    /// <summary>Null unless a primary is filling its disk.</summary>
    FillReport? Fill => null;

    IoCounters Counters();

    IReadOnlyDictionary<string, IReadOnlyList<long>> Latencies();

    void Limit(IoLimits? limits)
    {
    }

    /// <summary>Cuts all connections. Their requests may still be waiting for the disk. New connections may come.</summary>
    void Disconnect();

    /// <summary>Answers the received requests, flushes and closes. Returns false if connections had to be cut.</summary>
    Task<bool> CloseAsync(TimeSpan drain);
}

public interface ISecondaryConnection : IReplicationLink
{
    /// <summary>The secondary's <see cref="StoredReplica.Generation"/>. Empty if the peer is not an agent.</summary>
    string PeerGeneration { get; }

    IReadOnlyList<long> Latencies { get; }

    /// <summary>The link is lost if the peer's machine is silent for this long. Null leaves that to the ordinary timers.</summary>
    void LimitSilence(TimeSpan? limit)
    {
    }
}
