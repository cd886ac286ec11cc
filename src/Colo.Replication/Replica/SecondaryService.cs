using System.Collections.ObjectModel;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Microsoft.Extensions.Logging;

namespace Colo.Replication;

/// <summary>
/// A volume's copy on its secondary node: the replica over disk and buffers, the export that the primary writes to, and the socket on
/// which a secondary VM sees the last checkpoint. Owns all of them until it is closed or promoted.
/// </summary>
public sealed class SecondaryService
{
    private readonly IReplicaEnvironment environment;
    private readonly ReplicaMetadata memory;
    private readonly IReplicaFiles files;
    private readonly ReplicaNews news;
    private readonly ILogger log;
    private readonly ILocalDisk disk;
    private readonly SecondaryReplica replica;
    private readonly ReplicaLineage lineage;
    private readonly IGuestExport secondaryVmDisk;
    private readonly Term term;
    private readonly string uid;
    private readonly Action<SecondaryService> becameStale;
    private readonly Func<bool> hasLostFlush;
    private readonly StaleCheck staleCheck;
    private readonly CancellationTokenSource closing = new();
    private ISecondaryExports? exports;
    private int primaries;
    private volatile bool hadPrimary;
    private Task watching = Task.CompletedTask;

    private SecondaryService(
        IReplicaEnvironment environment,
        ReplicaMetadata memory,
        IReplicaFiles files,
        ReplicaNews news,
        ILocalDisk disk,
        SecondaryReplica replica,
        ReplicaLineage lineage,
        IGuestExport secondaryVmDisk,
        Action<SecondaryService> becameStale,
        Func<bool> hasLostFlush)
    {
        (this.environment, this.memory, this.files, this.news) = (environment, memory, files, news);
        (this.disk, this.replica, this.lineage, this.secondaryVmDisk) = (disk, replica, lineage, secondaryVmDisk);
        (this.becameStale, this.hasLostFlush) = (becameStale, hasLostFlush);
        staleCheck = new(environment, memory);
        uid = memory.Current.Spec.Uid;
        term = new(memory.Current.Spec.Term);
        log = environment.Logs.CreateLogger<SecondaryService>();
    }

    public ReplicaError? Error => ProtoMapping.ToProto(replica.FirstError);

    public BlockStatus FlushFailure => disk.FlushFailure;

    public ValueTask<BlockStatus> FlushDiskAsync() => disk.FlushAsync();

    /// <summary>For the simulator's checks.</summary>
    internal SecondaryReplica Replica => replica;

    public VolumeCounters Counters => new(this, ReadOnlyDictionary<string, IReadOnlyList<long>>.Empty, news.Errors, [], news.Pauses);

    /// <summary>Why it cannot be promoted to this recovery point now; null: it can.</summary>
    public string? PromotionRefusal(RecoveryPoint recoveryPoint) => replica.PromotionRefusal(recoveryPoint);

    private bool IsConnected => Volatile.Read(ref primaries) > 0;

    /// <summary>Opens the copy, with the buffers that a former process left; takes a primary at once where replication ran before.</summary>
    /// <param name="environment">Of the node.</param>
    /// <param name="memory">Of the replica; its spec says who this is.</param>
    /// <param name="files">Of the replica.</param>
    /// <param name="lineage">Of the replica; stays the caller's.</param>
    /// <param name="becameStale">Told once when the copy has lost its primary and misses writes: it is to begin anew before it takes a
    /// primary again. Must not block or call back.</param>
    /// <param name="hasLostFlush">A flush of one of its files failed: none will succeed until they are opened anew.</param>
    public static async Task<SecondaryService> OpenAsync(
        IReplicaEnvironment environment,
        ReplicaMetadata memory,
        IReplicaFiles files,
        ReplicaLineage lineage,
        Action<SecondaryService> becameStale,
        Func<bool> hasLostFlush)
    {
        ReplicaSpec spec = memory.Current.Spec;
        ILocalDisk disk = files.OpenDisk(spec);
        ReplicaNews news = new(environment.Logs.CreateLogger<SecondaryReplica>(), spec.Uid, spec.Term);
        SecondaryReplica? replica = null;
        try
        {
            replica = await OpenReplicaAsync(environment, memory, files, lineage, disk, news);
            IGuestExport secondaryVmDisk = await environment.ServeAsync(spec, replica.SecondaryVmDisk);
            SecondaryService service = new(environment, memory, files, news, disk, replica, lineage, secondaryVmDisk, becameStale, hasLostFlush);
            if (replica.State == ReplicationState.Running)
            {
                service.hadPrimary = true;
                service.Serve();
                service.LookForStale();
            }
            else
            {
                environment.Replication.Announce(spec.Uid, spec.Term);
            }

            return service;
        }
        catch
        {
            await (replica?.DisposeAsync() ?? ValueTask.CompletedTask);
            await disk.DisposeAsync();
            throw;
        }
    }

    /// <summary>True where Start cannot go on with what is there: a copy that ran before, lost its primary and is not in sync, or one whose
    /// disk lost a flush.</summary>
    public async Task<bool> MustBeginAnewAsync(ResyncMode asked) =>
        asked != ResyncMode.None && (replica.State is ReplicationState.Done || hasLostFlush() || await IsStaleAsync(closing.Token));

    /// <summary>Takes over what may change while the copy is open.</summary>
    public void Apply(ReplicaSpec spec) => replica.KeepsCheckpoint = !spec.WithoutCheckpoints;

    public async Task StartAsync(ResyncMode asked)
    {
        if (replica.State != ReplicationState.None)
        {
            return;
        }

        await Calling(async () => await replica.StartAsync(term, filling: asked != ResyncMode.None));
        Serve();
    }

    /// <summary>For a primary that cannot carry checkpoints on its connection: it was drained before this call.</summary>
    public async Task<CheckpointReply> CheckpointAsync()
    {
        try
        {
            return ProtoMapping.ToProto(await replica.CheckpointAsync(term));
        }
        catch (ReplicationException e)
        {
            log.CheckpointFailed(uid, term.Value, e.Message);
            throw ProtoMapping.ToFault(e);
        }
    }

    /// <summary>A last checkpoint, then no primary any more.</summary>
    public async Task StopAsync()
    {
        await StopServingAsync();
        await Calling(async () => await replica.StopAsync(term, failover: false, RecoveryPoint.LatestWrite));
    }

    /// <summary>Cuts the former primary off, then makes this copy what a primary serves from. The service is used up afterwards.</summary>
    /// <param name="newTerm">As the arbiter's record shows it.</param>
    /// <param name="recoveryPoint">What is served.</param>
    public async Task<PrimaryBase> PromoteAsync(Term newTerm, RecoveryPoint recoveryPoint)
    {
        await closing.CancelAsync();
        await watching;
        await StopServingAsync();
        await Calling(async () => await replica.StopAsync(newTerm, failover: true, recoveryPoint));
        await environment.PromotedAsync(memory.Current.Spec, replica.PromotedDisk);
        return PrimaryBase.Promoted(disk, replica, memory, async () => await secondaryVmDisk.CloseAsync(TimeSpan.Zero));
    }

    /// <summary>After a restart in the middle of a promotion: goes on with it. Only what is surely there is served.</summary>
    public static async Task<PrimaryBase> ResumePromotionAsync(
        IReplicaEnvironment environment, ReplicaMetadata memory, IReplicaFiles files, ReplicaLineage lineage)
    {
        ReplicaSpec spec = memory.Current.Spec;
        ICheckpointBuffers epochs = files.Buffers(spec);
        EpochPhase phase = epochs.Read().Phase;
        bool latest = spec.RecoveryPoint == RecoveryPoint.LatestWrite;
        ILocalDisk disk = files.OpenDisk(spec);
        try
        {
            switch (phase)
            {
                case EpochPhase.Done:
                case EpochPhase.None or EpochPhase.Replicating when latest:
                    epochs.Clear();
                    await memory.UpdateAsync(known => known with { Promoting = false });
                    await environment.PromotedAsync(spec, disk);
                    return PrimaryBase.Disk(disk);
                case EpochPhase.Filling:
                    throw new VolumeFaultException(VolumeFaultKind.Damaged, "promoted while it was being filled: its disk is a mixture");
                case EpochPhase.None:
                    throw new VolumeFaultException(
                        VolumeFaultKind.Damaged, "the buffer of an unfinished failover was lost with the machine: the disk is a mixture");
                default:
                    return await ResumeAsync(environment, memory, files, lineage, disk);
            }
        }
        catch
        {
            await disk.DisposeAsync();
            throw;
        }
    }

    public void Fill(VolumeStatus status)
    {
        status.State = replica.State switch
        {
            ReplicationState.None => ReplicaState.Prepared,
            ReplicationState.Running => replica.IsResyncing ? ReplicaState.Syncing : ReplicaState.Running,
            ReplicationState.Failover => ReplicaState.FailingOver,
            ReplicationState.FailoverFailed => ReplicaState.FailoverFailed,
            _ => ReplicaState.Done,
        };
        status.Connected = IsConnected;
        status.HoldsOlder = replica.HoldsOlder;
        status.WithoutCheckpoints = !replica.KeepsCheckpoint;
        status.HoldsCheckpoint = replica.HoldsCheckpoint;
        status.Epoch = replica.Epoch;
        status.CheckpointSequence = news.Checkpoints;
        ProtoMapping.Fill(status, replica.LastCheckpoint);
        status.BufferedBytes = replica.BufferedBytes;
        status.CheckpointWanted = news.IsCheckpointWanted;
        status.Error = Error;
        status.Endpoints.VmView = $"nbd+unix:///{uid}?socket={files.VmViewSocket}";
        status.Endpoints.Replication = environment.ReplicationAddress;
        status.Endpoints.ReplicationExport = exports?.Name ?? "";
        status.Io = secondaryVmDisk.Counters();
    }

    /// <summary>True where the disk was flushed.</summary>
    public async Task<bool> CloseAsync(TimeSpan drain)
    {
        await closing.CancelAsync();
        await watching;
        await StopServingAsync();
        bool drained = await secondaryVmDisk.CloseAsync(drain);
        await replica.DisposeAsync();
        bool flushed = await disk.FlushAsync() == BlockStatus.Ok;
        await disk.DisposeAsync();
        closing.Dispose();
        return drained && flushed;
    }

    private static async Task<PrimaryBase> ResumeAsync(
        IReplicaEnvironment environment, ReplicaMetadata memory, IReplicaFiles files, ReplicaLineage lineage, ILocalDisk disk)
    {
        ReplicaSpec spec = memory.Current.Spec;
        ReplicaNews news = new(environment.Logs.CreateLogger<SecondaryReplica>(), spec.Uid, spec.Term);
        SecondaryReplica replica = await OpenReplicaAsync(environment, memory, files, lineage, disk, news);
        if (replica.State == ReplicationState.Running)
        {
            await replica.StopAsync(new(spec.Term), failover: true, spec.RecoveryPoint);
        }

        await environment.PromotedAsync(spec, replica.PromotedDisk);
        return PrimaryBase.Promoted(disk, replica, memory, () => ValueTask.CompletedTask);
    }

    private static ValueTask<SecondaryReplica> OpenReplicaAsync(
        IReplicaEnvironment environment, ReplicaMetadata memory, IReplicaFiles files, ReplicaLineage lineage, ILocalDisk disk, ReplicaNews news)
    {
        ReplicaSpec spec = memory.Current.Spec;
        return SecondaryReplica.OpenAsync(
            new()
            {

                // Shorter than the primary's forward timeout, which would otherwise make every full buffer a lost secondary.
                Buffer = new(
                    spec.Buffer.LimitBytes,
                    spec.Buffer.OnFull,
                    fullTimeout: environment.Limits.PeerTimeout * 0.6),
                KeepsCheckpoint = !spec.WithoutCheckpoints,
            },
            disk,
            files.Buffers(spec),
            memory,
            new(spec.Term),
            environment.Time,
            environment.Observe(Role.Secondary, news),
            lineage);
    }

    private void Serve() => exports = environment.Replication.Publish(new()
    {
        State = memory.Current,
        Replica = replica,
        Disk = disk,
        RefusalAsync = RefusalAsync,
        RefusalOfAgentAsync = new PrimaryCheck(environment, memory).RefusalAsync,
        Connected = () =>
        {
            hadPrimary = true;
            if (Interlocked.Increment(ref primaries) == 1)
            {
                replica.PrimaryConnected();
            }
        },
        Disconnected = () =>
        {
            Interlocked.Decrement(ref primaries);
            LookForStale();
        },
        AnnouncementRefused = reason => log.AnnouncementRefused(uid, term.Value, reason),
    });

    private void LookForStale()
    {
        if (watching.IsCompleted && !closing.IsCancellationRequested)
        {
            watching = WatchForStaleAsync();
        }
    }

    /// <summary>Until a primary is back, or the record says that this copy misses writes.</summary>
    private async Task WatchForStaleAsync()
    {
        if (await staleCheck.WaitAsync(IsStaleAsync, () => IsConnected, closing.Token))
        {
            becameStale(this);
        }
    }

    /// <summary>Lost its primary, and the record says that it misses writes. A copy that is being filled has no view to lose, and may go
    /// on; but not with a disk that answers no flush any more.</summary>
    private async ValueTask<bool> IsStaleAsync(CancellationToken token) => !IsConnected && await MissesWritesAsync(token);

    private async ValueTask<bool> MissesWritesAsync(CancellationToken token) =>
        replica.State == ReplicationState.Running && hadPrimary && (replica.IsResyncing ? hasLostFlush() : await staleCheck.AskAsync(token));

    /// <summary>Why a primary cannot connect now. A primary that connects again has given up its former connection, even if that one still looks
    /// alive from here: it is cut, so that a copy that misses writes can be emptied first.</summary>
    private async ValueTask<string?> RefusalAsync(bool isLineage, CancellationToken token)
    {
        if (isLineage ? !await IsStaleAsync(token) : !await MissesWritesAsync(token))
        {
            return null;
        }

        // A disk that hangs must not hold this handshake for ever, or the handshakes of the node's other volumes are refused at last.
        Task cut = exports?.DisconnectAsync() ?? Task.CompletedTask;
        await Task.WhenAny(cut, Task.Delay(environment.Limits.PeerTimeout, environment.Time, token));
        return "its copy misses writes and is prepared for a resync first; try again";
    }

    private async Task StopServingAsync()
    {
        environment.Replication.Remove(uid);
        await (exports?.CloseAsync() ?? Task.CompletedTask);

        exports = null;
    }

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
