using Colo.Agent.Network;
using Colo.Agent.Options;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Replication;
using Grpc.Core;

namespace Colo.Agent.Service;

public sealed partial class AgentService(
    IReplicaRegistry replicas,
    VolumeFiller filler,
    SnapshotCalls snapshots,
    PrepareParser parser,
    StatusBroadcaster broadcaster,
    NodeReport node,
    VmDirectories vms,
    MemoryRelay relay,
    GuestArrivals arrivals,
    UsageLog usage,
    IHostApplicationLifetime lifetime,
    AgentOptions options,
    TimeProvider time,
    ILogger<AgentService> log) : Colo.Contracts.Agent.AgentBase
{
    /// <summary>Well below the time after which the control plane considers a silent agent dead.</summary>
    private static readonly TimeSpan HeartbeatInterval = TimeSpan.FromSeconds(1);

    public override Task<PrepareReply> Prepare(PrepareRequest request, ServerCallContext context) => HandleAsync(context, async () =>
    {
        (VolumeStatus status, bool created) = await replicas.PrepareAsync(
            parser.Parse(request),
            PrepareParser.Or(request.Create, CreatePolicy.Unspecified, "create"),
            context.CancellationToken);
        return new PrepareReply { Status = status, Created = created };
    });

    public override Task<VolumeStatus> Start(StartRequest request, ServerCallContext context) => HandleAsync(context, () =>
        replicas.StartAsync(
            PrepareParser.ParseRef(request.Volume),
            PrepareParser.ParsePeer(request.Peer),
            PrepareParser.Or(request.Resync, ResyncMode.Unspecified, "resync"),
            context.CancellationToken));

    public override Task<CheckpointReply> Checkpoint(CheckpointRequest request, ServerCallContext context) => HandleAsync(context, () =>
        replicas.CheckpointAsync(PrepareParser.ParseRef(request.Volume), context.CancellationToken));

    public override Task<GetErrorReply> GetError(GetErrorRequest request, ServerCallContext context) => HandleAsync(context, () =>
        Task.FromResult(new GetErrorReply { Error = replicas.GetError(PrepareParser.ParseRef(request.Volume)) }));

    public override Task<VolumeStatus> Stop(StopRequest request, ServerCallContext context) => HandleAsync(context, () =>
        replicas.StopAsync(
            PrepareParser.ParseRef(request.Volume),
            request.Failover,
            new(
                PrepareParser.Or(request.RecoveryPoint, RecoveryPoint.Unspecified, "recovery_point"),
                request.MaxUncheckpointedSeconds,
                request.ExpectsEveryWrite,
                request.DefersStale),
            request.WaitForSecondary,
            context.CancellationToken));

    public override Task<CheckPromotionReply> CheckPromotion(
        CheckPromotionRequest request, ServerCallContext context) => HandleAsync(context, () =>
        replicas.CheckPromotionAsync(
            PrepareParser.ParseRef(request.Volume),
            new(PrepareParser.Or(request.RecoveryPoint, RecoveryPoint.LatestWrite, "recovery_point"), request.MaxUncheckpointedSeconds),
            request.AcceptDataLoss,
            context.CancellationToken));

    public override Task<VolumeStatus> AttachSecondary(
        AttachSecondaryRequest request, ServerCallContext context) => HandleAsync(context, () =>
        replicas.AttachSecondaryAsync(
            PrepareParser.ParseRef(request.Volume),
            PrepareParser.ParsePeer(request.Peer),
            PrepareParser.Or(request.Resync, ResyncMode.Unspecified, "resync"),
            request.Wait,
            context.CancellationToken));

    public override Task<VolumeStatus> DetachSecondary(
        DetachSecondaryRequest request, ServerCallContext context) => HandleAsync(context, () =>
        replicas.DetachSecondaryAsync(PrepareParser.ParseRef(request.Volume), request.Node, context.CancellationToken));

    public override Task<VolumeStatus> Verify(VerifyRequest request, ServerCallContext context) => HandleAsync(context, () =>
        replicas.StartVerifyAsync(
            PrepareParser.ParseRef(request.Volume), PrepareParser.ParseVerifyId(request), request.MaxBytesPerSecond,
            PrepareParser.ParseFirstRanges(request)));

    public override Task<FillReply> Fill(FillRequest request, ServerCallContext context) => HandleAsync(context, () =>
    {
        request.Volume = PrepareParser.ParseRef(request.Volume);
        filler.Start(request);
        return Task.FromResult(new FillReply());
    });

    public override Task<ReleaseReply> Release(ReleaseRequest request, ServerCallContext context) => HandleAsync(context, async () =>
    {
        await replicas.ReleaseAsync(PrepareParser.ParseRef(request.Volume), context.CancellationToken);
        return new ReleaseReply();
    });

    public override Task<DeleteReply> Delete(DeleteRequest request, ServerCallContext context) => HandleAsync(context, async () =>
    {
        request.Volume = PrepareParser.ParseRef(request.Volume);
        await replicas.DeleteAsync(request, context.CancellationToken);
        return new DeleteReply();
    });

    public override Task<StatusReply> Status(StatusRequest request, ServerCallContext context) => HandleAsync(context, () =>
    {
        string uid = request.Uid.Length == 0 ? "" : PrepareParser.ParseUid(request.Uid);
        return Task.FromResult(new StatusReply { Volumes = { replicas.Status(uid) }, Node = node.Now() });
    });

    public override async Task<VmReport> SyncVm(VmOrder request, ServerCallContext context)
    {
        VmReport report = await VmKeeperCall.SendAsync(options.SocketDirectory, vms, relay, request, context.CancellationToken);
        arrivals.Notice(request, report);
        usage.Notice(request, report);
        report.ClearProcessors();
        report.StalledDisks.Clear();
        report.StalledDisks.Add(request.Disks
            .Select((uid, index) => replicas.FindStall(uid, index < request.DiskTokens.Count ? request.DiskTokens[index] : request.Token))
            .OfType<StalledDisk>());
        return report;
    }

    public override Task<Usage> ReadUsage(UsageRequest request, ServerCallContext context) => Task.FromResult(usage.Read(request));

    public override Task Watch(WatchRequest request, IServerStreamWriter<WatchEvent> responseStream, ServerCallContext context) =>
        HandleAsync(context, async () =>
        {
            string uid = request.Uid.Length == 0 ? "" : PrepareParser.ParseUid(request.Uid);
            using StatusBroadcaster.Watcher watcher = broadcaster.TryWatch(uid, options.Limits.MaxWatchers)
                ?? throw new VolumeFaultException(
                    VolumeFaultKind.Exhausted, $"{options.Limits.MaxWatchers} Watch streams are open (--max-watchers)");
            using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(context.CancellationToken);
            using PeriodicTimer heartbeat = new(HeartbeatInterval, time);
            Task stopping = Task.Delay(Timeout.InfiniteTimeSpan, lifetime.ApplicationStopping);
            Task frontsChanged = node.FrontsChanged;
            await responseStream.WriteAsync(new WatchEvent { Node = node.Now() }, end.Token);
            Task<IReadOnlyList<WatchEvent>> changes = watcher.NextAsync(end.Token).AsTask();
            Task<bool> beat = heartbeat.WaitForNextTickAsync(end.Token).AsTask();
            Task? pulse = null;
            while (!stopping.IsCompleted)
            {
                pulse ??= request.WantsPulse && broadcaster.FastTimeout is { } timeout
                    ? Task.Delay(FastFailover.Pulse(timeout), time, end.Token)
                    : null;

                // All are checked in each round, so that a flood of changes cannot delay the heartbeat.
                await Task.WhenAny(changes, beat, frontsChanged, pulse ?? stopping, stopping);
                if (pulse is { IsCompleted: true })
                {
                    pulse = null;
                    await responseStream.WriteAsync(new WatchEvent(), end.Token);
                }

                if (frontsChanged.IsCompleted)
                {
                    frontsChanged = node.FrontsChanged;
                    await responseStream.WriteAsync(new WatchEvent { Node = node.Now() }, end.Token);
                }

                if (beat.IsCompleted)
                {
                    await beat;
                    await responseStream.WriteAsync(new WatchEvent { Node = node.Now() }, end.Token);
                    beat = heartbeat.WaitForNextTickAsync(end.Token).AsTask();
                }

                if (changes.IsCompleted)
                {
                    foreach (WatchEvent change in await changes)
                    {
                        await responseStream.WriteAsync(change, end.Token);
                    }

                    changes = watcher.NextAsync(end.Token).AsTask();
                }
            }

            // End the stream. It would otherwise delay the shutdown until its timeout, and the guests would wait for the restart.
            await responseStream.WriteAsync(new WatchEvent { Node = node.Now() }, end.Token);
            await end.CancelAsync();
            return true;
        });

    private async Task<T> HandleAsync<T>(ServerCallContext context, Func<Task<T>> call)
    {
        try
        {
            return await call();
        }
        catch (Exception e) when (FaultMapping.IsExpected(e))
        {
            VolumeFaultException fault = FaultMapping.ToFault(e);
            log.CallRefused(context.Method, fault.Kind, fault.Message);
            throw new RpcException(new Status(ToStatusCode(fault.Kind), fault.Message));
        }
        catch (OperationCanceledException) when (context.CancellationToken.IsCancellationRequested)
        {
            throw new RpcException(new Status(StatusCode.Cancelled, "the caller cancelled the call"));
        }
        catch (Exception e) when (e is not RpcException)
        {
            log.CallFailed(e, context.Method);
            throw new RpcException(new Status(StatusCode.Internal, $"{e.GetType().Name}: {e.Message}"));
        }
    }

    internal static StatusCode ToStatusCode(VolumeFaultKind kind) => kind switch
    {
        VolumeFaultKind.StaleTerm or VolumeFaultKind.Precondition => StatusCode.FailedPrecondition,
        VolumeFaultKind.NotFound => StatusCode.NotFound,
        VolumeFaultKind.InvalidArgument => StatusCode.InvalidArgument,
        VolumeFaultKind.AlreadyExists => StatusCode.AlreadyExists,
        VolumeFaultKind.Unavailable => StatusCode.Unavailable,
        VolumeFaultKind.Exhausted => StatusCode.ResourceExhausted,
        VolumeFaultKind.Damaged => StatusCode.DataLoss,
        VolumeFaultKind.Failed => StatusCode.Aborted,
        _ => StatusCode.Internal,
    };
}
