using Colo.Agent.Cluster;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Replication;
using Microsoft.Extensions.Logging;

namespace Colo.Agent.Volumes;

public sealed class AgentEnvironment(
    AgentOptions options,
    NbdListeners listeners,
    ReplicationExports replication,
    ConsumerGates consumers,
    GuestEndpoints guests,
    PeerClients clients,
    FillablePrimaries fillable,
    RecordStores records,
    BoundAddresses addresses,
    BufferMemory memory,
    PoolProbe pools,
    ILoggerFactory logs,
    TimeProvider time) : IReplicaEnvironment
{
    /// <summary>After a node's death, each of its volumes polls a record. Those reads must leave the API server to the failovers.</summary>
    private readonly Pace polls = new(TimeSpan.FromMilliseconds(100), time);

    private readonly ChecksumBudget checksums = new();
    private readonly Dictionary<string, PoolActivity> activities =
        options.Pools.Keys.ToDictionary(pool => pool, _ => new PoolActivity(), StringComparer.Ordinal);

    public string NodeName => options.NodeName;

    public ReplicaLimits Limits { get; } = new()
    {
        PeerTimeout = options.Limits.PeerTimeout,
        TakeoverTimeout = options.Limits.TakeoverTimeout,
        RetryInterval = options.Limits.RetryInterval,
        DrainTimeout = options.Limits.ShutdownTimeout,
    };

    public TimeProvider Time { get; } = new AlignedTimers(time);

    public ILoggerFactory Logs => logs;

    public IReplicationExports Replication => replication;

    public string ReplicationAddress => addresses.Replication;

    public IReplicaFiles FilesOf(string pool, string uid) => new ReplicaFiles(options, memory, pool, uid)
    {
        OnPoolDisk = change => pools.RequireDisk(options.Pools[pool], change),
        LayerRoom = pools.Spaces[pool].RoomOf(uid),
        ChecksumBudget = checksums,
        Pool = activities[pool],
    };

    public Task WaitForPollTurnAsync(CancellationToken token) => polls.WaitAsync(token);

    public IVolumeRecordStore RecordsOf(ReplicaSpec spec) => records.Of(spec);

    public string GuestTcpUri(string uid) => $"{listeners.GuestScheme}://{addresses.Guest}/{uid}";

    public async Task<ISecondaryConnection> ConnectAsync(PeerSpec peer, string uid, long term, CancellationToken token) =>
        await NbdReplicationLink.ConnectAsync(
            peer,
            uid,
            term,
            export => clients.OptionsFor(peer, export),
            peer.QmpAddress.Length > 0 ? new QmpSecondary(peer.QmpAddress, Limits.PeerTimeout) : null,
            token);

    public void TlsFailed(PeerSpec peer, string reason) => clients.TlsFailed(peer, reason);

    public Task<IGuestExport> ServeAsync(ReplicaSpec spec, IBlockDevice disk) => ServeVmDiskAsync(spec, disk, awaitsFill: () => false);

    public Task<IGuestExport> ServeSecondaryAsync(ReplicaMetadata metadata, IReplicaFiles files, IBlockDevice disk)
    {
        // This replica may have been the primary during the fill.
        FillablePrimary.DeleteDownloads(Path.GetDirectoryName(files.Disk)!, except: null);
        return ServeVmDiskAsync(metadata.Current.Spec, disk, () => metadata.Known is { Fill: FillState.Pending });
    }

    public async Task<IGuestExport> ServePrimaryAsync(ServedPrimary primary)
    {
        await guests.OpenAsync(primary.Spec);
        ConsumerGate gate = new(primary, primary.Replica, NodeName, time) { AdmitsGuestsOfAllNodes = options.ServesAllVolumes };
        FillablePrimary fills = fillable.Add(primary, gate, primary.Directory);
        consumers.Add(gate);
        return new PrimaryExport(gate, consumers, guests, time) { Fills = fills };
    }

    private async Task<IGuestExport> ServeVmDiskAsync(ReplicaSpec spec, IBlockDevice disk, Func<bool> awaitsFill)
    {
        await guests.OpenAsync(spec);
        NbdExport export = new(spec.Uid, disk) { Description = "the secondary VM's view" };
        string socket = ReplicaFiles.SocketOf(options, spec.Uid, spec.Role);
        FilledExports exports = new(new NbdExportTable(export), awaitsFill);
        return new GuestExport(export, await listeners.ServeUnixAsync(socket, exports, CancellationToken.None), time);
    }
}
