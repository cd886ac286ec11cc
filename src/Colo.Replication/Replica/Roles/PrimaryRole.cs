using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Google.Protobuf.WellKnownTypes;
using Microsoft.Extensions.Logging;

namespace Colo.Replication;

/// <summary>
/// A replica that is open as primary. Owns the <see cref="PrimaryReplica"/>, its disk and the guest's export, and connects to the
/// secondary. Guest requests go straight from the export to the PrimaryReplica.
/// </summary>
public sealed partial class PrimaryRole
{
    private readonly IReplicaEnvironment environment;
    private readonly ReplicaMetadata metadata;
    private readonly ReplicaObserver observer;
    private readonly ILogger log;
    private readonly PrimaryReplica replica;
    private readonly IGuestExport guest;
    private readonly PrimaryStorage storage;
    private readonly IReplicaFiles files;
    private readonly Term term;
    private readonly string uid;
    private readonly bool mayHaveInFlight;
    private readonly CancellationTokenSource closing = new();
    private readonly ConnectionStatus links = new();
    private readonly SemaphoreSlim attaching = new(1);
    private Task watching = Task.CompletedTask;
    private TimeSpan? promotedIn;

    private PrimaryRole(
        IReplicaEnvironment environment,
        ReplicaMetadata metadata,
        ReplicaObserver observer,
        PrimaryReplica replica,
        IGuestExport guest,
        PrimaryStorage storage,
        IReplicaFiles files,
        bool mayHaveInFlight)
    {
        (this.environment, this.metadata, this.observer, this.replica, this.guest) = (environment, metadata, observer, replica, guest);
        (this.storage, this.files, this.mayHaveInFlight) = (storage, files, mayHaveInFlight);
        uid = metadata.Current.Spec.Uid;
        term = new(metadata.Current.Spec.Term);
        log = environment.Logs.CreateLogger<PrimaryRole>();
    }

    public ReplicaError? Error => ProtoMapping.ToProto(replica.FirstError);

    public BlockStatus FlushFailure => storage.File.FlushFailure;

    public ValueTask<BlockStatus> FlushDiskAsync() => storage.File.FlushAsync();

    public string AttachFailure => links.To(Partner?.Node ?? "").Failure;

    internal PrimaryReplica Replica => replica;

    internal LayeredDisk Disk => storage.File;

    /// <summary>The partner changes without a call. A closed replica reports the one in its spec.</summary>
    internal StoredReplica WithPartner(StoredReplica known) =>
        known.Peers is null ? known : known with { Spec = known.Spec with { Peer = Partner } };

    public VolumeCounters Counters => new(this, guest.Latencies(), observer.Errors, links.Latencies, observer.Pauses)
    {
        VerifyDifferentBytes = replica.VerifyDifferentBytes,
    };

    /// <summary>
    /// Serves the guest, whose I/O is held until the record confirms the term. Takes ownership of the storage unless it throws, but not of
    /// the lineage.
    /// </summary>
    /// <param name="ended">Called on any thread when the guests are disconnected and this role must be closed.</param>
    public static async Task<PrimaryRole> OpenAsync(
        IReplicaEnvironment environment,
        ReplicaMetadata metadata,
        IReplicaFiles files,
        PrimaryStorage storage,
        ReplicaLineage lineage,
        PrimaryStart start,
        Action<PrimaryRole> ended)
    {
        ReplicaSpec spec = metadata.Current.Spec;
        ReplicaObserver observer = new(environment.Logs.CreateLogger<PrimaryReplica>(), spec.Uid, spec.Term);
        ReplicaLimits limits = environment.Limits;
        LineageRecord before = lineage.Record;
        GuardedRecordStore records = new(environment.RecordsOf(spec), metadata, environment.NodeName);
        PrimaryReplica replica = await PrimaryReplica.OpenAsync(
            new()
            {
                Uid = new(spec.Uid),
                Node = environment.NodeName,
                Term = new(spec.Term),
                ForcedTerm = metadata.Current.ForcedTerm is > 0 and var forced && forced <= spec.Term ? new(forced) : Term.None,
                PeerTimeout = limits.PeerTimeout,
                AttachTimeout = limits.PeerTimeout,
                TakeoverTimeout = limits.TakeoverTimeout,
                WaitForSecondary = start.WaitForSecondary,
                DefersStale = start.DefersStale,
                IsOnOneMachine = !spec.ArbiterKubernetes,
                AcceptsOlderCopy = record => metadata.Current.IsAcceptedFor(record),
                Disk = storage.File,
                SavedBlocks = storage.File.SavedBlocks,
                HasUnreportedLoss = metadata.Current.HasUnreportedLoss,
                ForgetLossAsync = () => metadata.TryUpdateAsync(known => known with { HasUnreportedLoss = false }),
                Reopens = start.Reopens,
                ArbiterRetryLast = limits.RetryInterval,
                WaitForPollTurnAsync = environment.WaitForPollTurnAsync,
                ResyncSettings = spec.Settings.Resync,
                ResyncChunkBytes = limits.ResyncChunkBytes,
                ResyncSettleBytes = limits.ResyncSettleBytes,
                MinSkippedHoleBytes = limits.MinSkippedHoleBytes,
                WriteWindowBytes = limits.WriteWindowBytes,
                JournalBytes = limits.JournalBytes,
            },
            storage.Device,
            lineage,
            new RecordArbiter(
                records,
                spec.Uid,
                environment.Logs.CreateLogger<RecordArbiter>(),
                () => metadata.Current.HighestTerm),
            metadata,
            environment.Time,
            environment.Observe(Role.Primary, observer));
        try
        {
            IGuestExport guest = await environment.ServePrimaryAsync(new(
                spec, replica, records, metadata.Current.Generation, before)
            {
                AwaitsFill = () => metadata.Known is { Fill: FillState.Pending },
                HasFill = () => metadata.Known is { Fill: not FillState.Unspecified },
                FillRound = () => metadata.Known?.FillRound ?? 0,
                Snapshots = storage.File,
                Directory = Path.GetDirectoryName(files.Disk) ?? "",
            });
            PrimaryRole role = new(environment, metadata, observer, replica, guest, storage, files, start.MayHaveInFlight);
            role.Apply(spec);
            replica.IsInUse = () => guest.Connections > 0;
            storage.Tasks?.OnCrash(() => replica.Tasks.Stop(storage.Tasks.Crash!));
            role.watching = Task.WhenAll(replica.Tasks.ReportBugAsync(role.ReattachAsync()), role.WatchForEndAsync(ended));
            return role;
        }
        catch
        {
            await replica.DisposeAsync();
            throw;
        }
    }

    public async Task AttachAsync(PeerSpec peer, ResyncMode requested, CancellationToken token)
    {
        try
        {
            await ConnectAsync(peer, requested, isRejoin: false, token);
        }
        catch (VolumeFaultException e) when (!IsAttached(peer.Node))
        {
            links.Failed(peer.Node, e.Message, isRejected: e.InnerException is ReplicationException { Fault: ReplicationFault.Unrelated });
            throw;
        }
        catch (SecondaryConnectionException e)
        {
            links.Failed(peer.Node, e.Message);
            throw ConnectionFault(peer, e);
        }
    }

    /// <summary>Set by the close. False if the disk failed writes that only the secondary has.</summary>
    public bool HasAllContent { get; private set; } = true;

    public bool IsFenced => replica is { ServeState: ServeState.Fenced } or { ServeState: ServeState.Closed, Tasks.Crash: null };

    public string ServeReason => replica.ServeReason;

    public int GuestConnections => guest.Connections;

    /// <summary>Why the disk's path no longer leads to the open disk, or null.</summary>
    public CopyFault? Misplaced { get; set; }

    /// <summary>A misplaced disk still works. It counts only while the other copy can take over.</summary>
    public CopyFault? FailoverReason =>
        replica.FailoverReason ?? (replica.Record is { SecondaryState: SecondaryState.InSync } ? Misplaced : null);

    public Task WhenInSyncAsync(CancellationToken token) => MapFaultsAsync(async () =>
    {
        if (!await replica.ResyncCompletion.WaitAsync(token))
        {
            throw new VolumeFaultException(
                VolumeFaultKind.Failed, $"resync ended early: {replica.ResyncProgress?.Failure ?? replica.ServeReason}");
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
            throw FaultMapping.ToFault(e);
        }
    }

    /// <summary>Until a commit has ended, the guest sees other content than the disk has.</summary>
    internal Task SwitchLayerAsync(CutSnapshotRequest request, CancellationToken token) => storage.State is null
        ? replica.SwitchLayerAsync(Disk, request.Snapshot, request.WithSecondary, request.Hold, token)
        : throw new VolumeFaultException(VolumeFaultKind.Precondition, "the primary is still committing its failover");

    public Task StopAsync(bool failover, CancellationToken token) => MapFaultsAsync(async () =>
    {
        if (replica.State != ReplicationState.None)
        {
            await replica.StopAsync(term, failover, token);
        }
    });

    public Task DetachAsync(string node, CancellationToken token) =>
        MapFaultsAsync(async () => await replica.DetachSecondaryAsync(term, node, token));

    public void Apply(ReplicaSpec spec)
    {
        (replica.ResyncSettings, replica.WantsSingleCopy) = (spec.Settings.Resync, spec.Settings.Replicas == 1);
        replica.RecoversCheckpoint = spec.RecoversCheckpoint;
        links.LimitSilence(spec.FastTimeout);
        guest.Limit(spec.Settings.Limits);
    }

    /// <summary>An empty ID selects the running verify, or starts a new one. A rate of 0 means no limit.</summary>
    public Task StartVerifyAsync(string id, long bytesPerSecond, IReadOnlyList<BlockRange>? first)
    {
        string latest = replica.VerifyProgress is { State: VerifyState.Running } running ? running.Id : Guid.NewGuid().ToString("N");
        return MapFaultsAsync(async () => await replica.StartVerifyAsync(term, id.Length > 0 ? id : latest, bytesPerSecond, first));
    }

    public void PromotedIn(TimeSpan duration) => promotedIn = duration;

    public void Fill(VolumeStatus status)
    {
        ServeState serving = replica.ServeState;
        status.State = storage.State ?? StateOf(serving);
        status.SecondaryState = replica.Record is { } record ? record.SecondaryState : SecondaryState.Unspecified;
        ConnectionStatus.Link link = links.To(Partner?.Node ?? "");
        status.Peer = Partner?.ToProto();
        status.Connected = link.IsUp && serving == ServeState.Replicating;
        status.RecordRevision = replica.Record?.Revision ?? 0;
        status.AttachFailure = status.Connected ? "" : link.Failure;
        status.DefersStale = replica.DefersStale;
        string? leaving = replica.LeaveReason;
        status.Suspended = leaving is not null
            || (serving is ServeState.Confirming or ServeState.Waiting or ServeState.Suspended && !status.DefersStale);
        status.AwaitsSecondary = serving == ServeState.Waiting;
        status.SuspendedReason = status.Suspended ? leaving ?? replica.ServeReason : "";
        if (serving == ServeState.Fenced)
        {
            status.Fault = replica.ServeReason;
        }

        status.RecoversWrites = replica.RecoversWrites;
        status.GaveUpWrites = replica.HasGivenUpWrites;
        status.CannotRepair = replica.CannotRepair;
        status.RejectsSecondary = link.IsRejected;
        status.RolledBackBytes = replica.RolledBackBytes;
        status.Epoch = replica.Epoch;
        status.WithoutCheckpoints = metadata.Current.Spec.WithoutCheckpoints;
        status.CheckpointSequence = observer.Checkpoints;
        ProtoMapping.Fill(status, replica.LastCheckpoint);
        status.Resync = ProtoMapping.ToProto(replica.ResyncProgress);
        status.Peers.AddRange(ReportPeers());
        status.ResyncMaxBytesPerSecond = replica.ResyncSettings.MaxBytesPerSecond;
        status.Verify = ProtoMapping.ToProto(replica.VerifyProgress, replica.VerifyBytesPerSecond);
        (status.Verify.Wanted, status.Verify.UnsavedBytes) = (replica.WantsVerify, replica.UnsavedBytes);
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

        status.Error = storage.CommitError ?? Error;
        status.Fill = guest.Fill;
        status.GuestConnections = guest.Connections;
        status.Io = guest.Counters();
        status.Endpoints.GuestUnix = $"nbd+unix:///{uid}?socket={files.GuestSocket}";
        status.Endpoints.GuestTcp = metadata.Current.Spec.GuestTcp ? environment.GuestTcpUri(uid) : "";
        status.FailoverDuration = promotedIn is { } duration ? duration.ToDuration() : null;
    }

    /// <summary>
    /// Drains the guest, flushes both copies and closes. Returns true if no request was cut off and this disk has every write. Otherwise
    /// the activity log is kept, and the next primary copies its extents to this disk.
    /// </summary>
    public async Task<bool> CloseAsync(TimeSpan drain, bool takesCheckpoint)
    {
        await closing.CancelAsync();
        await watching.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        storage.EndCommit(after: drain);

        // Closing flushes the disks. A suspended primary could hold those flushes forever, so they get a time limit.
        await using ITimer limit = replica.Tasks.CreateTimer(environment.Time, replica.EndOwnRequests, drain);
        bool drained = await guest.CloseAsync(drain);
        if (takesCheckpoint && replica.ServeState == ServeState.Replicating && !metadata.Current.Spec.WithoutCheckpoints)
        {
            await TryLastCheckpointAsync(drain);
        }

        bool settled = replica.ServeState is ServeState.Replicating or ServeState.Degraded;
        bool flushed = settled && await replica.FlushAsync() == BlockStatus.Ok;
        bool mayClearLog = drained && flushed && await replica.TryEndWritesAsync(drain);
        HasAllContent = replica.HasAllContent;
        await replica.DisposeAsync();
        await storage.DisposeAsync();
        closing.Dispose();
        return mayClearLog && HasAllContent;
    }

    /// <summary>A shutdown or a switchover may end as a failover to the last checkpoint. That one must contain every write.</summary>
    private async Task TryLastCheckpointAsync(TimeSpan limit)
    {
        using CancellationTokenSource timeout = new(limit, environment.Time);
        try
        {
            await replica.CheckpointAsync(term, timeout.Token);
        }
        catch (Exception e) when (e is ReplicationException or OperationCanceledException)
        {
            log.CheckpointFailed(uid, term.Value, e.Message);
        }
    }

    private VolumeFaultException ConnectionFault(PeerSpec peer, SecondaryConnectionException e)
    {
        if (e.Error == SecondaryConnectionError.Tls)
        {
            environment.TlsFailed(peer, e.Message);
        }

        VolumeFaultKind kind = e.Error is SecondaryConnectionError.Unreachable or SecondaryConnectionError.Stalled
            ? VolumeFaultKind.Unavailable
            : VolumeFaultKind.Precondition;
        return new(kind, $"secondary {peer.Node} at {peer.ReplicationAddress}: {e.Message}", e);
    }

    /// <summary>Fails if that secondary is attached, because a new connection would cut the working one.</summary>
    private async Task ConnectAsync(PeerSpec peer, ResyncMode requested, bool isRejoin, CancellationToken token)
    {
        using Scope turn = await attaching.LockAsync(token);
        try
        {
            if (IsAttached(peer.Node))
            {
                throw new VolumeFaultException(VolumeFaultKind.Precondition, "a secondary is attached already. Detach it first");
            }

            if (requested != ResyncMode.Full && replica.ReasonToDelayResyncOf(peer.Node) is { } reason)
            {
                throw new VolumeFaultException(VolumeFaultKind.Precondition, reason);
            }

            // A connected secondary reports no content, which the control plane needs to rebuild a lost record.
            await MapFaultsAsync(() => replica.Confirmed.WaitAsync(token));
            await RememberAsync(peer);
            ISecondaryConnection connected = await environment.ConnectAsync(peer, uid, term.Value, token);
            using ITimer overdue = environment.Time.CreateTimer(
                _ => replica.Takeover.IsSecondaryReachable = true, null, environment.Limits.PeerTimeout, Timeout.InfiniteTimeSpan);
            try
            {
                await AttachAsync(connected, requested, isRejoin, token);
            }
            catch
            {
                // Whatever has failed, the secondary is there. It must not be given up like one that is away.
                replica.Takeover.IsSecondaryReachable |= replica.ServeState == ServeState.Waiting;
                throw;
            }
        }
        catch (SecondaryConnectionException e)
        {
            // An agent also rejects the connection while it opens or closes its replica on a slow disk.
            replica.Takeover.IsSecondaryReachable = e.Error != SecondaryConnectionError.Unreachable;
            throw;
        }
    }

    private async Task AttachAsync(ISecondaryConnection connected, ResyncMode requested, bool isRejoin, CancellationToken token)
    {
        AttachMode mode = default;
        await MapFaultsAsync(async () =>
        {
            mode = await ModeForAsync(connected, requested, isRejoin, token);
            await replica.AttachSecondaryAsync(term, connected, mode, token);
        });
        links.Attached(connected);
        if (Partner?.Node == connected.PeerNode)
        {
            await metadata.UpdateAsync(known => known with { PeerGeneration = connected.PeerGeneration });
        }

        log.Attached(uid, term.Value, connected.PeerNode, replica.Peers.FirstOrDefault(p => p.Node == connected.PeerNode)?.Mode ?? mode);
    }

    /// <summary>The caller's choice wins. Without one, the lineages of the two copies decide.</summary>
    private async Task<AttachMode> ModeForAsync(
        ISecondaryConnection connected, ResyncMode requested, bool isRejoin, CancellationToken token)
    {
        try
        {
            bool hasLineage = requested == ResyncMode.Unspecified
                && await connected.ReadLineageAsync(token) is { Record: var record }
                && (!record.Current.IsNone || record.History.Count > 0);
            AttachMode mode = hasLineage ? isRejoin ? AttachMode.Rejoin : AttachMode.Auto : ModeWithoutLineage(connected, requested);
            return mode != AttachMode.Full || !isRejoin
                ? mode
                : throw new ReplicationException(ReplicationFault.NeedsResync, "the secondary has lost writes and needs a full copy");
        }
        catch
        {
            // Also if the call is cancelled. The secondary would otherwise report a connected primary for good.
            await connected.DisposeAsync();
            throw;
        }
    }

    /// <summary>
    /// Chooses the mode for a secondary without a lineage (a new one, or QEMU). The copy is skipped only if the caller
    /// says so, or if the record says InSync and the secondary's life is unchanged, which means that it has lost no acknowledged write.
    /// Writes that were in flight at a crash are copied again in the background.
    /// </summary>
    private AttachMode ModeWithoutLineage(ISecondaryConnection connected, ResyncMode requested)
    {
        bool isInSync = replica.Record?.IsInSync(connected.PeerNode) == true
            && connected.PeerGeneration.Length > 0 && connected.PeerGeneration == metadata.Current.PeerGeneration;
        return requested switch
        {
            ResyncMode.Full => AttachMode.Full,
            ResyncMode.None => AttachMode.None,
            _ when !isInSync => AttachMode.Full,
            _ => mayHaveInFlight ? AttachMode.Recopy : AttachMode.None,
        };
    }

    /// <summary>
    /// Disconnects the guests of a replaced primary. New requests are rejected anyway, but one that hangs in the disk gets no reply. The
    /// disconnect makes the guest look for the new primary.
    /// </summary>
    private async Task WatchForEndAsync(Action<PrimaryRole> ended)
    {
        if (await Task.WhenAny(replica.Fenced, replica.Reopening.Requested).WaitAsync(closing.Token) == replica.Fenced)
        {
            await Task.Delay(environment.Limits.PeerTimeout, environment.Time, closing.Token);
        }

        guest.Disconnect();
        ended(this);
    }

    /// <summary>
    /// Reconnects to a secondary in sync after a restart, while the guest's requests wait for it. Retries until the secondary answers or
    /// the primary times out and degrades. Never starts a full copy: the control plane decides that. The close and the fence end
    /// it with an expected exception.
    /// </summary>
    private async Task ReattachAsync()
    {
        StoredReplica known = metadata.Current;
        if (!known.Started || known.Stopped || known.Spec.Peer is null)
        {
            return;
        }

        await replica.Confirmed.WaitAsync(closing.Token);
        using PeriodicTimer timer = new(environment.Limits.RetryInterval, environment.Time);
        do
        {
            known = metadata.Current;
            foreach (PeerSpec peer in known.KnownPeers.Where(peer => replica.Record!.IsInSync(peer.Node)).DefaultIfEmpty(known.Spec.Peer!))
            {
                await (replica.ServeState == ServeState.Waiting ? TryReattachAsync(peer) : Task.CompletedTask);
            }
        }
        while (replica.ServeState == ServeState.Waiting && await timer.WaitForNextTickAsync(closing.Token));
    }

    private async Task TryReattachAsync(PeerSpec peer)
    {
        try
        {
            await ConnectAsync(peer, ResyncMode.Unspecified, isRejoin: true, closing.Token);
        }
        catch (VolumeFaultException e) when (e.InnerException is ReplicationException
        {
            Fault: ReplicationFault.NeedsResync or ReplicationFault.Unrelated
        })
        {
            links.Failed(peer.Node, e.Message);
            log.AttachFailed(uid, term.Value, peer.ReplicationAddress, e.Message);
            await replica.GiveUpSecondaryAsync(term, peer.Node, closing.Token);
        }
        catch (Exception e) when (e is SecondaryConnectionException or VolumeFaultException or IOException)
        {
            links.Failed(peer.Node, e.Message);
            log.AttachFailed(uid, term.Value, peer.ReplicationAddress, e.Message);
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
        (ServeState.Degraded, _) => ReplicaState.Degraded,
        _ => ReplicaState.Absent,
    };

    private Task MapFaultsAsync(Func<Task> call) => FaultMapping.MapAsync(() => replica.Tasks.GuardAsync(new ValueTask(call())));
}

/// <param name="MayHaveInFlight">After a crash, the last writes may be on one copy only.</param>
/// <param name="Reopens">See <see cref="PrimaryReplicaOptions.Reopens"/>.</param>
public sealed record PrimaryStart(bool MayHaveInFlight, bool WaitForSecondary, int Reopens = 0, bool DefersStale = false);
