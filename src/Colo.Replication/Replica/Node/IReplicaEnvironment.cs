using Colo.Blocks;
using Colo.Contracts;
using Microsoft.Extensions.Logging;

namespace Colo.Replication;

/// <summary>
/// The resources that a replica gets from its node: files, connections, listeners and the record. The agent supplies real ones. The
/// simulator supplies its own, so that it runs the code of this folder and not a copy of it.
/// </summary>
public interface IReplicaEnvironment
{
    string NodeName { get; }

    ReplicaLimits Limits { get; }

    TimeProvider Time { get; }

    ILoggerFactory Logs { get; }

    IReplicationExports Replication { get; }

    /// <summary>The host:port to which primaries connect.</summary>
    string ReplicationAddress { get; }

    IReplicaFiles FilesOf(string pool, string uid);

    IVolumeRecordStore RecordsOf(ReplicaSpec spec);

    /// <exception cref="SecondaryConnectionException">There is no connection. The message says why.</exception>
    Task<ISecondaryConnection> ConnectAsync(PeerSpec peer, string uid, long term, CancellationToken token);

    /// <summary>Counts and logs a failed TLS handshake with a secondary.</summary>
    void TlsFailed(PeerSpec peer, string reason)
    {
    }

    /// <summary>Serves the disk on its own unix socket, and over TCP if the spec says so. The caller keeps ownership of the disk.</summary>
    Task<IGuestExport> ServeAsync(ReplicaSpec spec, IBlockDevice disk);

    /// <summary>The URI of a primary's disk for guests over TCP.</summary>
    string GuestTcpUri(string uid);

    /// <summary>Returns a new life ID, see <see cref="StoredReplica.Generation"/>.</summary>
    string NewLife() => Guid.NewGuid().ToString("N");

    GenerationId NewGeneration() => GenerationId.New();

    /// <summary>Lets the simulator add its checks to the observer.</summary>
    IReplicationObserver Observe(Role role, ReplicaObserver observer) => observer;

    /// <summary>Called after a promotion, before the first request of a guest.</summary>
    Task PromotedAsync(ReplicaSpec spec, IBlockDevice served) => Task.CompletedTask;
}

public sealed record ReplicaLimits
{
    /// <summary>The primary drops a secondary that does not answer a request within this time.</summary>
    public required TimeSpan PeerTimeout { get; init; }

    /// <summary>
    /// How long a copy that may have lost acknowledged writes in a power failure waits for the other copy to take over. The operator needs
    /// a few seconds, or up to half a minute if its leader's node failed too. After that the copy serves what it has, which includes every
    /// flushed write. Otherwise the volume would need both nodes back after both lost power.
    /// </summary>
    public TimeSpan TakeoverTimeout { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>The pause between attempts to reach the secondary or the record.</summary>
    public required TimeSpan RetryInterval { get; init; }

    /// <summary>How long a close may drain and flush.</summary>
    public required TimeSpan DrainTimeout { get; init; }

    public int ResyncChunkBytes { get; init; } = PrimaryReplicaOptions.DefaultResyncChunkBytes;

    public long ResyncSettleBytes { get; init; } = PrimaryReplicaOptions.DefaultResyncSettleBytes;
}

/// <summary>A disk that is served to guests.</summary>
public interface IGuestExport
{
    int Connections { get; }

    IoCounters Counters();

    /// <summary>A latency histogram for each operation, see <see cref="LatencyBuckets"/>.</summary>
    IReadOnlyDictionary<string, IReadOnlyList<long>> Latencies();

    /// <summary>Cuts all connections. Their requests may still be waiting for the disk. New connections may come.</summary>
    void Disconnect();

    /// <summary>Answers the received requests, flushes and closes. Returns false if connections had to be cut.</summary>
    Task<bool> CloseAsync(TimeSpan drain);
}

/// <summary>A primary's connection to its secondary.</summary>
public interface ISecondaryConnection : IReplicationLink
{
    /// <summary>The secondary's <see cref="StoredReplica.Generation"/>. Empty if the peer is not an agent.</summary>
    string PeerGeneration { get; }

    /// <summary>The latency histogram of forwarded requests, see <see cref="LatencyBuckets"/>.</summary>
    IReadOnlyList<long> Latencies { get; }
}
