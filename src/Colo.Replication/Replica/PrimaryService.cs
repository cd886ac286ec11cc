using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Google.Protobuf.WellKnownTypes;
using Microsoft.Extensions.Logging;

namespace Colo.Replication;

/// <summary>
/// A volume's disk on its primary node: the replica over the local disk, and the sockets its guest uses. Owns all of them, and the
/// promoted secondary below it where there is one. The way of a write is NBD server, replica, disk and link: nothing of this class is
/// on it.
/// </summary>
public sealed class PrimaryService
{
    private readonly IReplicaEnvironment environment;
    private readonly ReplicaMetadata memory;
    private readonly ReplicaNews news;
    private readonly ILogger log;
    private readonly PrimaryReplica replica;
    private readonly IGuestExport guest;
    private readonly PrimaryBase below;
    private readonly IReplicaFiles files;
    private readonly Term term;
    private readonly string uid;
    private readonly bool mayHaveInFlight;
    private readonly CancellationTokenSource closing = new();
    private readonly SecondaryLink link = new();
    private readonly SemaphoreSlim attaching = new(1);
    private Task watching = Task.CompletedTask;
    private TimeSpan? promotedIn;

    private PrimaryService(
        IReplicaEnvironment environment,
        ReplicaMetadata memory,
        ReplicaNews news,
        PrimaryReplica replica,
        IGuestExport guest,
        PrimaryBase below,
        IReplicaFiles files,
        bool mayHaveInFlight)
    {
        (this.environment, this.memory, this.news, this.replica, this.guest) = (environment, memory, news, replica, guest);
        (this.below, this.files, this.mayHaveInFlight) = (below, files, mayHaveInFlight);
        uid = memory.Current.Spec.Uid;
        term = new(memory.Current.Spec.Term);
        log = environment.Logs.CreateLogger<PrimaryService>();
    }

    public ReplicaError? Error => ProtoMapping.ToProto(replica.FirstError);

    public BlockStatus FlushFailure => below.FlushFailure;

    public ValueTask<BlockStatus> FlushDiskAsync() => below.FlushDiskAsync();

    /// <summary>Why the secondary is not attached; empty if nothing is known.</summary>
    public string AttachFailure => link.Failure;

    /// <summary>For the simulator's checks.</summary>
    internal PrimaryReplica Replica => replica;

    public VolumeCounters Counters => new(this, guest.Latencies(), news.Errors, link.Latencies, news.Pauses)
    {
        VerifyDifferentBytes = replica.VerifyDifferentBytes,
    };

    /// <summary>Opens the replica over <paramref name="below"/> and serves its guest; I/O is held until the arbiter has confirmed the
    /// term. Where it throws, <paramref name="below"/> stays the caller's.</summary>
    /// <param name="environment">Of the node.</param>
    /// <param name="memory">Of the replica; its spec says who this is.</param>
    /// <param name="files">Of the replica.</param>
    /// <param name="below">The disk, or a promoted secondary.</param>
    /// <param name="lineage">Of the replica; stays the caller's.</param>
    /// <param name="mayHaveInFlight">The former process died: its last writes may be on one side only.</param>
    /// <param name="waitForSecondary">See <see cref="PrimaryReplicaOptions.WaitForSecondary"/>.</param>
    /// <param name="wasReplaced">Told, on any thread, that another node is primary and the guests are gone. It can be closed then.</param>
    public static async Task<PrimaryService> OpenAsync(
        IReplicaEnvironment environment,
        ReplicaMetadata memory,
        IReplicaFiles files,
        PrimaryBase below,
        ReplicaLineage lineage,
        bool mayHaveInFlight,
        bool waitForSecondary,
        Action<PrimaryService> wasReplaced)
    {
        ReplicaSpec spec = memory.Current.Spec;
        ReplicaNews news = new(environment.Logs.CreateLogger<PrimaryReplica>(), spec.Uid, spec.Term);
        ReplicaLimits limits = environment.Limits;
        PrimaryReplica replica = await PrimaryReplica.OpenAsync(
            new()
            {
                Uid = new(spec.Uid),
                Node = environment.NodeName,
                Term = new(spec.Term),
                ForcedTerm = memory.Current.ForcedTerm is > 0 and var forced ? new(forced) : Term.None,
                ForwardTimeout = limits.PeerTimeout,
                AttachTimeout = limits.PeerTimeout,
                TakeoverTimeout = limits.TakeoverTimeout,
                WaitForSecondary = waitForSecondary,
                AcceptsOlderCopy = memory.Current.IsVouchedFor,
                ArbiterRetryLast = limits.RetryInterval,
                ResyncBytesPerSecond = spec.ResyncBytesPerSecond,
                ResyncChunkBytes = limits.ResyncChunkBytes,
                ResyncSettleBytes = limits.ResyncSettleBytes,
            },
            below.Device,
            new RecordArbiter(
                new SeenRecordStore(environment.RecordsOf(spec), memory), spec.Uid, environment.Logs.CreateLogger<RecordArbiter>(), () => memory.Current.HighestTerm),
            memory,
            environment.Time,
            environment.Observe(Role.Primary, news),
            lineage);
        try
        {
            IGuestExport guest = await environment.ServeAsync(spec, replica);
            PrimaryService service = new(environment, memory, news, replica, guest, below, files, mayHaveInFlight);
            service.watching = Task.WhenAll(service.ReattachAsync(), service.EndWhenFencedAsync(wasReplaced));
            return service;
        }
        catch
        {
            await replica.DisposeAsync();
            throw;
        }
    }

    /// <summary>Connects to the secondary and begins to forward; a copy, where one is needed, goes on behind.</summary>
    public async Task AttachAsync(PeerSpec peer, ResyncMode asked, CancellationToken token)
    {
        try
        {
            await ConnectAsync(peer, asked, isRejoin: false, token);
        }
        catch (VolumeFaultException e) when (replica.ServeState != ServeState.Replicating)
        {
            link.Failed(e.Message);
            throw;
        }
        catch (SecondaryConnectionException e)
        {
            link.Failed(e.Message);
            if (e.Error == SecondaryConnectionError.Tls)
            {
                environment.TlsFailed(peer, e.Message);
            }

            VolumeFaultKind kind = e.Error == SecondaryConnectionError.Unreachable
                ? VolumeFaultKind.Unavailable
                : VolumeFaultKind.Precondition;
            throw new VolumeFaultException(kind, $"secondary {peer.Node} at {peer.ReplicationAddress}: {e.Message}", e);
        }
    }

    /// <summary>Set when it is closed. False: the disk failed writes that only the secondary has.</summary>
    public bool HasAllContent { get; private set; } = true;

    /// <summary>Another node serves the volume, and no write is acknowledged here any more.</summary>
    public bool IsFenced => replica.ServeState is ServeState.Fenced or ServeState.Closed;

    /// <summary>For people.</summary>
    public string ServeReason => replica.ServeReason;

    public int GuestConnections => guest.Connections;

    /// <inheritdoc cref="PrimaryReplica.FailoverReason"/>
    public string? Lack => replica.FailoverReason;

    public Task WhenInSyncAsync(CancellationToken token) => Calling(async () =>
    {
        if (!await replica.ResyncCompletion.WaitAsync(token))
        {
            throw new VolumeFaultException(VolumeFaultKind.Failed, $"resync ended early: {replica.ResyncProgress?.Failure ?? replica.ServeReason}");
        }
    });

    public async Task<CheckpointReply> CheckpointAsync(CancellationToken token)
    {
        try
        {
            return ProtoMapping.ToProto(await replica.CheckpointAsync(term, token));
        }
        catch (ReplicationException e)
        {
            log.CheckpointFailed(uid, term.Value, e.Message);
            throw ProtoMapping.ToFault(e);
        }
    }

    /// <summary>Failover: goes on alone. Otherwise a last checkpoint first.</summary>
    public Task StopAsync(bool failover, CancellationToken token) => Calling(async () =>
    {
        if (replica.State != ReplicationState.None)
        {
            await replica.StopAsync(term, failover, token);
        }
    });

    public Task DetachAsync(CancellationToken token) => Calling(async () => await replica.DetachSecondaryAsync(term, token));

    public void LimitResync(long bytesPerSecond) => replica.ResyncBytesPerSecond = bytesPerSecond;

    /// <param name="id">Empty: the verify that runs, or a new one.</param>
    /// <param name="bytesPerSecond">0: no limit.</param>
    public Task StartVerifyAsync(string id, long bytesPerSecond)
    {
        string latest = replica.VerifyProgress is { State: VerifyState.Running } running ? running.Id : Guid.NewGuid().ToString("N");
        return Calling(async () => await replica.StartVerifyAsync(term, id.Length > 0 ? id : latest, bytesPerSecond));
    }

    public void PromotedIn(TimeSpan duration) => promotedIn = duration;

    public void Fill(VolumeStatus status)
    {
        ServeState serving = replica.ServeState;
        status.State = below.State ?? StateOf(serving);
        status.SecondaryState = replica.Record is { } record ? record.SecondaryState : SecondaryState.Unspecified;
        status.Connected = link.IsUp && serving == ServeState.Replicating;
        status.RecordRevision = replica.Record?.Revision ?? 0;
        status.AttachFailure = status.Connected ? "" : link.Failure;
        status.Suspended = serving is ServeState.Confirming or ServeState.Waiting or ServeState.Suspended;
        status.SuspendedReason = status.Suspended ? replica.ServeReason : "";
        if (serving == ServeState.Fenced)
        {
            status.Fault = replica.ServeReason;
        }

        status.RolledBackBytes = replica.RolledBackBytes;
        status.Epoch = replica.Epoch;
        status.CheckpointSequence = news.Checkpoints;
        ProtoMapping.Fill(status, replica.LastCheckpoint);
        status.Resync = ProtoMapping.ToProto(replica.ResyncProgress);
        status.ResyncMaxBytesPerSecond = replica.ResyncBytesPerSecond;
        status.Verify = ProtoMapping.ToProto(replica.VerifyProgress, replica.VerifyBytesPerSecond);
        if (status.SecondaryState == SecondaryState.InSync)
        {
            status.BytesOutOfSync = 0;
        }
        else if (status.Resync is { } resync)
        {
            status.BytesOutOfSync = resync.TotalBytes - resync.DoneBytes;
        }
        else if (replica.BytesOutOfSync is { } missing)
        {
            status.BytesOutOfSync = missing;
        }

        status.Error = below.CommitError ?? Error;
        status.Io = guest.Counters();
        status.Endpoints.GuestUnix = $"nbd+unix:///{uid}?socket={files.GuestSocket}";
        status.Endpoints.GuestTcp = memory.Current.Spec.GuestTcp ? environment.GuestTcpUri(uid) : "";
        status.FailoverDuration = promotedIn is { } duration ? duration.ToDuration() : null;
    }

    /// <summary>Drains the guest, flushes both sides, closes. True if nothing was cut and everything is on this disk. Otherwise the activity log is kept,
    /// and the next primary copies what it names to this disk.</summary>
    public async Task<bool> CloseAsync(TimeSpan drain)
    {
        await closing.CancelAsync();
        await watching.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        below.EndCommit(after: drain);
        bool drained = await guest.CloseAsync(drain);
        bool settled = replica.ServeState is ServeState.Replicating or ServeState.Degraded;
        bool flushed = settled && await replica.FlushAsync() == BlockStatus.Ok;
        HasAllContent = replica.HasAllContent;
        await replica.DisposeAsync();
        await below.DisposeAsync();
        closing.Dispose();
        return drained && flushed && HasAllContent;
    }

    /// <summary>One at a time, and only without a secondary: the new connection would cut the one that works.</summary>
    private async Task ConnectAsync(PeerSpec peer, ResyncMode asked, bool isRejoin, CancellationToken token)
    {
        await attaching.WaitAsync(token);
        try
        {
            if (replica.ServeState == ServeState.Replicating)
            {
                throw new VolumeFaultException(VolumeFaultKind.Precondition, "a secondary is attached: there is exactly one, detach it first");
            }

            await AttachAsync(await environment.ConnectAsync(peer, uid, term.Value, token), asked, isRejoin, token);
        }
        finally
        {
            attaching.Release();
        }
    }

    private async Task AttachAsync(ISecondaryConnection connected, ResyncMode asked, bool isRejoin, CancellationToken token)
    {
        AttachMode mode = default;
        await Calling(async () =>
        {
            mode = await ModeForAsync(connected, asked, isRejoin, token);
            if (replica.State == ReplicationState.None)
            {
                await replica.StartAsync(term, connected, mode, token);
            }
            else
            {
                await replica.AttachSecondaryAsync(term, connected, mode, token);
            }
        });
        link.Attached(connected);
        await memory.UpdateAsync(known => known with { PeerGeneration = connected.PeerGeneration });
        log.Attached(uid, term.Value, connected.PeerNode, replica.AttachedMode ?? mode);
    }

    /// <summary>What the caller says, else what the lineages of both say.</summary>
    private async Task<AttachMode> ModeForAsync(ISecondaryConnection connected, ResyncMode asked, bool isRejoin, CancellationToken token)
    {
        try
        {
            bool hasLineage = asked == ResyncMode.Unspecified
                && await connected.ReadLineageAsync(token) is { Record: var record } && (!record.Current.IsNone || record.History.Count > 0);
            AttachMode mode = hasLineage ? isRejoin ? AttachMode.Rejoin : AttachMode.Auto : ModeWithoutLineage(connected, asked);
            return mode != AttachMode.Full || !isRejoin
                ? mode
                : throw new ReplicationException(ReplicationFault.NeedsResync, "its copy has lost writes since; it needs a full copy");
        }
        catch (ReplicationException)
        {
            await connected.DisposeAsync();
            throw;
        }
    }

    /// <summary>
    /// Of a secondary that keeps none (new, or of an older version), nothing is copied only where somebody knows that both are equal: the
    /// caller, or the record (InSync) together with the generation, which tells that the secondary has not lost answered writes since.
    /// Where the former process died with writes in flight, they are made equal in the background.
    /// </summary>
    private AttachMode ModeWithoutLineage(ISecondaryConnection connected, ResyncMode asked)
    {
        bool isInSync = replica.Record is { SecondaryState: SecondaryState.InSync } record && record.Secondary == connected.PeerNode
            && connected.PeerGeneration.Length > 0 && connected.PeerGeneration == memory.Current.PeerGeneration;
        return asked switch
        {
            ResyncMode.Full => AttachMode.Full,
            ResyncMode.None => AttachMode.None,
            _ when !isInSync => AttachMode.Full,
            _ => mayHaveInFlight ? AttachMode.Recopy : AttachMode.None,
        };
    }

    /// <summary>Requests of a primary that was replaced are refused. One that hangs in the disk is not answered, so the end of its connection tells the
    /// guest to look for the new primary.</summary>
    private async Task EndWhenFencedAsync(Action<PrimaryService> wasReplaced)
    {
        await replica.Fenced.WaitAsync(closing.Token);
        await Task.Delay(environment.Limits.PeerTimeout, environment.Time, closing.Token);
        guest.Disconnect();
        wasReplaced(this);
    }

    /// <summary>
    /// After a restart of this process: the record still says InSync, so writes wait (the replica's own patience ends that). The
    /// secondary is tried until it answers, or the replica has gone alone. Needing a full copy is not for this: that is the control
    /// plane's decision.
    /// </summary>
    private async Task ReattachAsync()
    {
        StoredReplica known = memory.Current;
        if (!known.Started || known.Stopped || known.Spec.Peer is not { } peer)
        {
            return;
        }

        try
        {
            await replica.Confirmed.WaitAsync(closing.Token);
            using PeriodicTimer timer = new(environment.Limits.RetryInterval, environment.Time);
            while (replica.ServeState == ServeState.Waiting && !await TryReattachAsync(peer))
            {
                await timer.WaitForNextTickAsync(closing.Token);
            }
        }
        catch (OperationCanceledException)
        {
            // The process ends.
        }
        catch (ReplicationException)
        {
            // Fenced: the status and the log say so.
        }
    }

    /// <returns>Whether there is nothing left to try.</returns>
    private async Task<bool> TryReattachAsync(PeerSpec peer)
    {
        try
        {
            await ConnectAsync(peer, ResyncMode.Unspecified, isRejoin: true, closing.Token);
            return true;
        }
        catch (VolumeFaultException e) when (e.InnerException is ReplicationException
        {
            Fault: ReplicationFault.NeedsResync or ReplicationFault.Unrelated
        })
        {
            link.Failed(e.Message);
            log.AttachFailed(uid, term.Value, peer.ReplicationAddress, e.Message);
            await replica.GiveUpSecondaryAsync(term, closing.Token);
            return true;
        }
        catch (Exception e) when (e is SecondaryConnectionException or VolumeFaultException or IOException)
        {
            link.Failed(e.Message);
            log.AttachFailed(uid, term.Value, peer.ReplicationAddress, e.Message);
            return false;
        }
    }

    private ReplicaState StateOf(ServeState serving) => (serving, replica.State) switch
    {
        (ServeState.Fenced, _) => ReplicaState.Fenced,
        (ServeState.Closed, _) => ReplicaState.Faulted,
        (ServeState.Confirming, _) => ReplicaState.WaitingArbiter,
        (_, ReplicationState.Done) => ReplicaState.Done,
        (ServeState.Waiting or ServeState.Suspended, _) => ReplicaState.Running,
        (ServeState.Replicating, _) => replica.Record?.SecondaryState == SecondaryState.Syncing
            ? ReplicaState.Syncing
            : ReplicaState.Running,
        (ServeState.Degraded, ReplicationState.None) => ReplicaState.Prepared,
        (ServeState.Degraded, _) => ReplicaState.Alone,
        _ => ReplicaState.Absent,
    };

    private static async Task Calling(Func<Task> call)
    {
        try
        {
            await call();
        }
        catch (ReplicationException e)
        {
            throw ProtoMapping.ToFault(e);
        }
    }
}
