using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Replication;
using Colo.Simulation.Checks;
using Colo.Simulation.Engine;
using Colo.Simulation.Mutants;
using Colo.Simulation.World;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Simulation.Agents;

/// <summary>
/// The environment of a replica on a simulated node. A <see cref="Mutant"/> wraps the devices and stores that it provides.
/// </summary>
internal sealed record AgentParts(SimProcess Process, Machine Machine, SimWorld World) : IReplicaEnvironment
{
    public const string GuestPort = "guest";

    public string Node => Machine.Node;

    public string NodeName => Machine.Node;

    public SimNetwork Network => World.Network;

    public Profile Profile => World.Profile;

    public Trace Trace => World.Trace;

    public Coverage Coverage => World.Coverage;

    public Mutant Mutant => World.Mutant;

    public ReplicaLimits Limits { get; } = new()
    {
        PeerTimeout = World.Profile.PeerTimeout,
        RetryInterval = TimeSpan.FromMilliseconds(500),
        DrainTimeout = TimeSpan.FromSeconds(5),
        ResyncChunkBytes = World.Profile.ResyncChunkBytes,
        ResyncSettleBytes = World.Profile.ResyncSettleBytes,
        MinSkippedHoleBytes = World.Profile.HasSparseDisks ? LineageFiles.GrainBytes : long.MaxValue,
        WriteWindowBytes = World.Profile.PacesWrites && World.Mutant.PacesWrites ? Profile.PacedWindowBytes : 1L << 40,
        JournalBytes = Profile.PacedWindowBytes,
    };

    public TimeProvider Time => Process.Time;

    public ILoggerFactory Logs { get; } = new TraceLogs(Process, World.Trace, World.Coverage, World.Violated);

    /// <summary>The agent's real exports, without certificates.</summary>
    public ReplicationExports Exports { get; } =
        new(new PeerNames(new AgentOptions(), TimeProvider.System, NullLogger<PeerNames>.Instance), TimeProvider.System,
            NullLogger<ReplicationExports>.Instance);

    /// <summary>Null until this process has opened a secondary.</summary>
    public ReplicaMetadata? Metadata { get; private set; }

    /// <summary>The primary that this process has opened last.</summary>
    public ServedPrimary? Served { get; private set; }

    /// <summary>One page, so that a disk above 4 MiB evicts pages all the time.</summary>
    public ChecksumBudget ChecksumBudget { get; } = new(maxPages: 1);

    public SimFronts Fronts => field ??= new(this);

    public IReplicationExports Replication => new SimExports(this);

    public string ReplicationAddress => Machine.Node;

    public IReplicaFiles FilesOf(string pool, string uid) => new SimFiles(this);

    public IVolumeRecordStore RecordsOf(ReplicaSpec spec) =>
        Mutant.WrapOfAgent(new SimRecordStore(Process, Node, Network, World.Arbiter) { BeforeUpdate = CheckUpdate });

    public Task<ISecondaryConnection> ConnectAsync(PeerSpec peer, string uid, long term, CancellationToken token) =>
        SimConnection.ConnectAsync(this, peer, uid, term, token);

    /// <summary>Serves a primary's disk on a simulated port. The checks read the secondary VM's disk directly.</summary>
    public Task<IGuestExport> ServeAsync(ReplicaSpec spec, IBlockDevice disk)
    {
        if (disk is not PrimaryReplica replica)
        {
            NbdExport export = new(spec.Uid, disk);
            return Task.FromResult<IGuestExport>(
                new GuestExport(export, new NbdServer(SimAgent.ServerOptions(this), new NbdExportTable(export), time: Time), Time));
        }

        (NbdExport served, NbdServer server) = Export();
        Network.Listen(
            Process, Node, GuestPort,
            stream => _ = (Mutant.EndsRequestsWithGuest ? server : Export().Server).Serve(stream, new NbdPeer("guest")));
        return Task.FromResult<IGuestExport>(new GuestExport(served, server, Time, () => Network.Close(Process, Node, GuestPort)));

        (NbdExport Export, NbdServer Server) Export()
        {
            // With its own Access, the server never checks whether a former connection is still alive.
            NbdExport export = new(spec.Uid, new GuestDisk(replica, Wrap, Mutant.EndsRequestsWithGuest))
            {
                Access = Mutant.ProbesFormerGuests ? null : new(),
                TakesOver = false,
            };
            return (export, new NbdServer(SimAgent.ServerOptions(this), new NbdExportTable(export), time: Time));
        }

        IBlockDevice Wrap(IBlockDevice device) =>
            new Bounds.Counted(Mutant.WrapGuest(new AcknowledgementChecks.Watched(device, replica, this), this), this, "primary");
    }

    public async Task<IGuestExport> ServePrimaryAsync(ServedPrimary primary)
    {
        Served = primary;
        IGuestExport plain = await ServeAsync(primary.Spec, primary.Replica);
        return World.HasFronts ? Fronts.Serve(primary, new GuestDisk(primary.Replica, Wrap, endsRequests: true), plain) : plain;

        IBlockDevice Wrap(IBlockDevice device) =>
            new Attempts(new AcknowledgementChecks.Watched(device, primary.Replica, this), primary.Spec.Term, this);
    }

    public Task<IGuestExport> ServeSecondaryAsync(ReplicaMetadata metadata, IReplicaFiles files, IBlockDevice disk)
    {
        Metadata = metadata;
        return ServeAsync(metadata.Current.Spec, disk);
    }

    public string GuestTcpUri(string uid) => "";

    public string NewLife() => World.NewGeneration();

    public GenerationId NewGeneration()
    {
        GenerationId drawn = Mutant.Draw(World.NextContent(), this);
        AncestryChecks.Drawn(Machine, drawn);
        return drawn;
    }

    public IReplicationObserver Observe(Role role, ReplicaObserver observer) => new SimObserver(this, role, observer);

    public Task PromotedAsync(ReplicaSpec spec, IBlockDevice served) =>
        Mutant.AfterPromotionAsync(World.Promotions.PromotedAsync(Machine, spec, served), this);

    private void CheckUpdate(VolumeRecord expected, VolumeRecord next)
    {
        if (next.Term == expected.Term && !expected.PrimaryMayChangeTo(next))
        {
            World.Violated(new("1 a primary changes only the states of its secondaries", $"{Node} changes {expected} to {next}"));
        }

        // A disk that has not answered for less than a second may only be slow. The primary does not see the checksums' own requests.
        bool isSilent = !Profile.HasChecksums && Machine.Disk is { Hangs: true, Hung.Count: > 0 } disk
            && World.Engine.Elapsed - disk.HungSince > TimeSpan.FromSeconds(1);

        // With a single loss, the lineage may begin to fail after the primary has tested it.
        bool lineageFails = Machine.Disk.LineageFails && !World.Profile.HasSingleLoss;
        if (expected.SecondaryState == SecondaryState.InSync && next.SecondaryState == SecondaryState.Stale
            && World.Arbiter.Record is { SecondaryState: SecondaryState.InSync } // An edited InSync must be reverted.
            && (isSilent || lineageFails || Machine.Disk is { Hangs: true, ProbeResponds: false }))
        {
            World.Violated(new("8 the only copy that can serve stays InSync", $"{Node} cannot serve alone, and records {next}"));
        }
    }
}
