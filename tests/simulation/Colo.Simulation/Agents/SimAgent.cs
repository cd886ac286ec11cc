using Colo.Agent.Cluster;
using Colo.Agent.Options;
using Colo.Agent.Service;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Replication;
using Colo.Simulation.Engine;
using Colo.Simulation.World;
using Grpc.Core;

namespace Colo.Simulation.Agents;

/// <summary>One agent process with its listener and its replica.</summary>
internal sealed class SimAgent
{
    public const string ReplicationPort = "replication";
    private const string Pool = "default";

    private static readonly AgentOptions Options = new()
    {
        Pools = new(StringComparer.Ordinal) { [Pool] = "/pool" },
        ArbiterDirectory = "/arbiter",
    };

    private readonly AgentParts parts;
    private readonly NbdServer server;
    private readonly SimSnapshots snapshots;
    private readonly PrepareParser parser = new(Options, ClusterAccess.Open(Options));
    private int calls;

    private SimAgent(AgentParts parts)
    {
        this.parts = parts;
        Volume = new(parts, SimWorld.Uid, Pool);
        snapshots = new(parts, () => Volume);
        server = new NbdServer(
            ServerOptions(parts),
            new FiberExports(Fronts.Beside(snapshots.Beside(parts.Exports)), parts.Profile.KeepsLineage, parts.Mutant),
            time: parts.Process.Time);
        if (parts.Profile.Users is UserKind.FollowingGuests or UserKind.Lockstep)
        {
            Fronts.ListenForGuests(() => Volume);
        }

        parts.Network.Listen(parts.Process, parts.Node, ReplicationPort, stream => _ = server.Serve(stream, new NbdPeer(stream.PeerNode)));
    }

    public SimProcess Process => parts.Process;

    public ReplicationExports Exports => parts.Exports;

    public SimFronts Fronts => parts.Fronts;

    public Replica Volume { get; private set; }

    public bool IsStopping { get; set; }

    public static SimAgent Start(SimWorld world, Machine machine)
    {
        machine.FilesClosed?.Invoke();
        SimProcess process = world.NewProcess($"agent-{machine.Node}");
        SimAgent agent = new(new AgentParts(process, machine, world));
        machine.Agent = agent;
        world.Own(process, agent.AdoptAsync());
        world.Own(process, agent.RunSelfChecksAsync());
        return agent;
    }

    public static NbdServerOptions ServerOptions(AgentParts parts) =>
        new() { Threads = parts.Process.Threads, ReceiveBufferBytes = 64 << 10, MaxRequestsInFlight = parts.Profile.ServerRequests };

    /// <summary>Shuts down gracefully, as for a restart or an upgrade.</summary>
    public async Task ShutDownAsync()
    {
        IsStopping = true;
        await Volume.CloseAsync("shutdown", parts.Limits.DrainTimeout);
        await server.StopAsync(parts.Limits.DrainTimeout);
    }

    public StatusReply Status()
    {
        StatusReply reply = new()
        {
            Node = new NodeStatus
            {
                Node = parts.Node,
                ReplicationAddress = $"{parts.Node}:1",
                Instance = parts.Process.Name,
                BootId = $"{parts.Machine.Boot}",
                Stopping = IsStopping,
                ApiLevel = AgentApiLevel.Current,
            },
        };
        reply.Node.Pools.Add(new PoolStatus
        {
            Name = Pool,
            Healthy = !parts.Machine.Disk.Hangs || parts.Machine.Disk.ProbeResponds,
            TimedOut = parts.Machine.Disk is { Hangs: true, ProbeResponds: false },
            Message = parts.Machine.Disk.Hangs ? "the probe hangs" : "",
            FreeBytes = 1L << 40,
            TotalBytes = 1L << 40,
            MaxFileBytes = parts.Profile.DiskBytes,
        });
        reply.Node.Fronts.AddRange(Fronts.Reports.All().Concat(parts.World.Users.FrontsToResumeOn(parts.Node)));
        if (Volume.HasReplica)
        {
            reply.Volumes.Add(Volume.Status());
        }

        return reply;
    }

    /// <summary>Handles a call as the agent's gRPC service does.</summary>
    public async Task<object> HandleAsync(object request, CancellationToken token)
    {
        calls++;
        try
        {
            return await CallAsync(parts.Mutant.Change(request, Volume), token);
        }
        catch (Exception e) when (FaultMapping.IsExpected(e))
        {
            VolumeFaultException fault = FaultMapping.ToFault(e);
            throw new RpcException(new Status(AgentService.ToStatusCode(fault.Kind), fault.Message));
        }
        catch (Exception e) when (e is OperationCanceledException or Colo.Nbd.Client.NbdClientException)
        {
            throw new RpcException(new Status(StatusCode.Unavailable, e.Message));
        }
        finally
        {
            calls--;
            ForgetIfEmpty();
        }
    }

    private async Task<object> CallAsync(object request, CancellationToken token)
    {
        switch (request)
        {
            case StatusRequest:
                return Status();
            case PrepareRequest prepare:
                bool created = await Volume.PrepareAsync(parser.Parse(prepare), prepare.Create, token);
                return new PrepareReply { Status = Volume.Status(), Created = created };
            case CheckPromotionRequest check:
                return await Volume.CheckPromotionAsync(
                    check.Volume.Term, new(check.RecoveryPoint, check.MaxUncheckpointedSeconds), check.AcceptDataLoss, token);
            case DeleteRequest delete:
                parts.Machine.LastDelete = delete;

                // A move of a single copy can leave a released replica. The agent finds that in its pool.
                if (Volume.HasReplica || (parts.World.Profile.ChangesCopies && parts.Machine.State is not null))
                {
                    await Volume.DeleteAsync(delete, token);
                }

                return new DeleteReply();
            case ListSnapshotsRequest or RemoveSnapshotRequest when Volume.HoldsSnapshots:
                return await snapshots.CallAsync(request, token);
        }

        if (!Volume.HasReplica)
        {
            throw new VolumeFaultException(VolumeFaultKind.NotFound, $"{parts.Node} has no replica of this volume");
        }

        switch (request)
        {
            case StartRequest start:
                await Volume.StartAsync(start.Volume.Term, PrepareParser.ParsePeer(start.Peer), start.Resync, token);
                return Volume.Status();
            case CheckpointRequest checkpoint:
                return await CheckpointAsync(checkpoint.Volume.Term, token);
            case VerifyRequest verify:
                await Volume.StartVerifyAsync(verify.Volume.Term, verify.Id, verify.MaxBytesPerSecond);
                parts.World.Verifies.Began(parts.Machine);
                return Volume.Status();
            case StopRequest stop:
                parts.Mutant.BeforeStop(Volume);
                RecoveryTarget recovery = new(stop.RecoveryPoint, stop.MaxUncheckpointedSeconds, stop.ExpectsEveryWrite, stop.DefersStale);
                await Volume.StopAsync(stop.Volume.Term, stop.Failover, recovery, stop.WaitForSecondary, token);
                return Volume.Status();
            case AttachSecondaryRequest attach:
                await Volume.AttachAsync(attach.Volume.Term, PrepareParser.ParsePeer(attach.Peer), attach.Resync, attach.Wait, token);
                return Volume.Status();
            case DetachSecondaryRequest detach:
                await Volume.DetachAsync(detach.Volume.Term, detach.Node, token);
                return Volume.Status();
            case ReleaseRequest release:
                await Volume.ReleaseAsync(release.Volume.Term, token);
                return new ReleaseReply();
            default:
                return await snapshots.CallAsync(request, token);
        }
    }

    private async Task<CheckpointReply> CheckpointAsync(long term, CancellationToken token)
    {
        if (Volume.Primary is null)
        {
            return await Volume.CheckpointAsync(term, token);
        }

        parts.World.Checkpoints.Asked(parts.Machine);
        try
        {
            return await Volume.CheckpointAsync(term, token);
        }
        catch (VolumeFaultException)
        {
            parts.World.Checkpoints.Failed();
            throw;
        }
    }

    private async Task AdoptAsync()
    {
        if (parts.Machine.State is not null)
        {
            await parts.World.Promotions.CheckInterruptedAsync(parts.Machine, Process);
            await Volume.AdoptAsync();
            ForgetIfEmpty();
        }
    }

    private async Task RunSelfChecksAsync()
    {
        while (!IsStopping && !Process.IsDead)
        {
            await Process.Time.DelayAsync(Options.Limits.SelfCheckInterval);
            await Volume.SelfCheckAsync();
        }
    }

    /// <summary>Forgets a released or deleted replica, as the agent's catalog does.</summary>
    private void ForgetIfEmpty()
    {
        if (Volume is { HasReplica: false, HoldsSnapshots: false } && calls == 0 && !parts.Process.IsDead)
        {
            Volume = new(parts, SimWorld.Uid, Pool);
        }
    }
}
