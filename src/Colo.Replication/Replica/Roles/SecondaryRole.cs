using System.Collections.ObjectModel;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Microsoft.Extensions.Logging;

namespace Colo.Replication;

/// <summary>Owns the <see cref="SecondaryReplica"/>, its disk and its exports, until it is closed or promoted.</summary>
public sealed partial class SecondaryRole
{
    /// <summary>Twice the interval of the keepalive probes, and less than the default heartbeat timeout.</summary>
    private static readonly TimeSpan SilentAfter = TimeSpan.FromSeconds(2);

    /// <summary>Well below the peer timeout, so that a frozen client of the VM's view cannot make this copy Stale.</summary>
    private static readonly TimeSpan VmDiskDrain = TimeSpan.FromMilliseconds(500);

    /// <summary>A primary disconnects within milliseconds of the notice, unless it is frozen or cut off.</summary>
    private static readonly TimeSpan StopNoticeTimeout = TimeSpan.FromSeconds(1);

    /// <summary>An idle primary that was stopped at the same time has closed by then.</summary>
    private static readonly TimeSpan PrimaryStopWait = TimeSpan.FromSeconds(2);

    private static readonly TimeSpan PrimaryStopPoll = TimeSpan.FromMilliseconds(50);

    private readonly IReplicaEnvironment environment;
    private readonly ReplicaMetadata metadata;
    private readonly ReplicaParts parts;
    private readonly ReplicaObserver observer;
    private readonly ILogger log;
    private readonly LayeredDisk disk;
    private readonly SecondaryReplica replica;
    private readonly IGuestExport secondaryVmDisk;
    private readonly StaleCheck staleCheck;
    private readonly CancellationTokenSource closing = new();
    private ISecondaryExports? exports;
    private int primaries;
    private volatile bool hadPrimary;
    private bool hasBegunUndo;
    private Task watching = Task.CompletedTask;

    private SecondaryRole(ReplicaParts parts, ReplicaObserver observer, LayeredDisk disk, SecondaryReplica replica, IGuestExport vmDisk)
    {
        (this.parts, this.observer, this.disk, this.replica, secondaryVmDisk) = (parts, observer, disk, replica, vmDisk);
        (environment, metadata, Uid, Term) = (parts.Environment, parts.Metadata, parts.Spec.Uid, new(parts.Spec.Term));
        staleCheck = new(parts);
        log = environment.Logs.CreateLogger<SecondaryRole>();
        (Followers, SelfCheck) = (new(this, parts), new(this, parts));
    }

    public ReplicaError? Error => ProtoMapping.ToProto(replica.FirstError);

    internal SecondaryReplica Replica => replica;

    internal LayeredDisk Disk => disk;

    public VolumeCounters Counters =>
        new(this, ReadOnlyDictionary<string, IReadOnlyList<long>>.Empty, observer.Errors, [], observer.Pauses);

    /// <summary>It is started, and no resync is running.</summary>
    public bool IsComplete => replica is { State: ReplicationState.Running, IsResyncing: false };

    internal bool IsConnected => Volatile.Read(ref primaries) > 0;

    /// <summary>Not null after <see cref="RestoreOlderContentAsync"/> has failed. That call can be repeated.</summary>
    internal string? UndoFailure => hasBegunUndo && replica.State == ReplicationState.Running
        ? "a resync could not be undone, so it accepts no primary until it is reopened"
        : null;

    internal Term Term { get; }

    internal string Uid { get; }

    internal ReplicaLineage Lineage => parts.Lineage;

    internal Followers Followers { get; }

    internal SecondarySelfCheck SelfCheck { get; }

    /// <summary>The epoch is read first, so that a concurrent checkpoint cannot give the next epoch an old age.</summary>
    internal CheckpointAge? CheckpointAge =>
        new CheckpointAge(replica.Epoch, (int)replica.UncheckpointedFor.TotalSeconds) is { Seconds: > 0 } age ? age : null;

    private Action<SecondaryRole> BecameStale { get; init; } = null!;

    private bool HasLostFlush => parts.LostFlush() is not null;

    private bool IsPrimarySilent =>
        exports?.PrimarySilentFor >= (metadata.Current.Spec.FastTimeout is { } timeout ? FastFailover.SilentAfter(timeout) : SilentAfter);

    internal void ObservePrimary()
    {
        if (IsConnected && exports is not null && !IsPrimarySilent)
        {
            replica.NotePrimaryAlive();
        }
    }

    internal Task<VolumeRecord?> TryReadRecordAsync(CancellationToken token) => staleCheck.TryReadAsync(token);

    /// <summary>Uses the existing buffers. If replication was running, accepts a primary at once. The caller owns the lineage.</summary>
    /// <param name="becameStale">Called once when the copy has lost its primary and missed writes. It must be reset before it accepts a
    /// primary again. The callback must not block or call this object.</param>
    internal static async Task<SecondaryRole> OpenAsync(ReplicaParts parts, Action<SecondaryRole> becameStale)
    {
        (IReplicaEnvironment environment, ReplicaMetadata metadata, IReplicaFiles files, ReplicaLineage lineage, _) = parts;
        ReplicaSpec spec = parts.Spec;
        LayeredDisk disk = await files.OpenLayeredAsync(metadata, environment);
        ReplicaObserver observer = new(environment.Logs.CreateLogger<SecondaryReplica>(), spec.Uid, spec.Term);
        SecondaryReplica? replica = null;
        try
        {
            try
            {
                replica = await OpenReplicaAsync(parts, disk, observer);
            }
            catch (Exception e) when (IsDamagedBuffer(e) && spec.IsCompleteSecondary(lineage.Record))
            {
                // This disk may be the only one with every write. It continues without a checkpoint, as after a reboot.
                environment.Logs.CreateLogger<SecondaryRole>().BuffersDamaged(spec.Uid, e.Message);
                files.Buffers(spec).Clear();
                replica = await OpenReplicaAsync(parts, disk, observer);
            }

            await ResumeAfterRebootAsync(replica, metadata.Current, lineage.Record);
            (replica.IsVmDiskReadOnly, replica.CheckpointSequence) = (spec.ReadOnlyVmDisk, metadata.Current.CheckpointSequence);
            replica.ResumeCheckpointAge(metadata.Current.CheckpointAge);
            IGuestExport secondaryVmDisk = await environment.ServeSecondaryAsync(metadata, files, replica.SecondaryVmDisk);
            SecondaryRole role = new(parts, observer, disk, replica, secondaryVmDisk) { BecameStale = becameStale };
            if (replica.State == ReplicationState.Running)
            {
                role.hadPrimary = true;
                role.Serve();
                role.StartStaleWatch();
            }
            else
            {
                environment.Replication.Announce(spec.Uid, spec.Term);
            }

            return role;
        }
        catch
        {
            await (replica?.DisposeAsync() ?? ValueTask.CompletedTask);
            await disk.DisposeAsync();
            throw;
        }
    }

    /// <summary>True if Start needs a reset first: replication has ended, a flush failed, or the copy is out of date.</summary>
    public async Task<bool> NeedsResetAsync(ResyncMode requested) =>
        requested != ResyncMode.None && (replica.State is ReplicationState.Done || HasLostFlush || await IsStaleAsync(closing.Token));

    public void Apply(ReplicaSpec spec)
    {
        (replica.KeepsCheckpoint, replica.IsVmDiskReadOnly) = (!spec.WithoutCheckpoints, spec.ReadOnlyVmDisk);
        if (replica.KeepsCheckpoint)
        {
            replica.Follower?.Leave("the volume's spec takes checkpoints now");
        }
    }

    public async Task StartAsync(ResyncMode requested)
    {
        if (replica.State != ReplicationState.None)
        {
            return;
        }

        await FaultMapping.MapAsync(() => replica.StartAsync(Term, filling: requested != ResyncMode.None));
        Serve();
    }

    /// <summary>For a primary that cannot send checkpoints over its connection (QEMU). The caller has drained that primary.</summary>
    public async Task<CheckpointReply> CheckpointAsync()
    {
        try
        {
            return ProtoMapping.ToProto(await replica.CheckpointAsync(Term));
        }
        catch (ReplicationException e)
        {
            log.CheckpointFailed(Uid, Term.Value, e.Message);
            throw FaultMapping.ToFault(e);
        }
    }

    public async Task StopAsync()
    {
        await StopServingAsync();
        await FaultMapping.MapAsync(() => replica.StopAsync(Term, failover: false, RecoveryPoint.LatestWrite));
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
        status.PrimarySilent = IsPrimarySilent;
        status.MayMissWrites = Lineage.Record.MayBeIncomplete;
        status.InterruptedFlush = Lineage.Record.HasInterruptedFlush;
        status.HoldsOlder = replica.HoldsOlder;
        status.DroppedOlder = replica.HasDroppedOlder;
        status.WithoutCheckpoints = !replica.KeepsCheckpoint;
        status.ReadOnlyVmDisk = replica.IsVmDiskReadOnly;
        status.HoldsCheckpoint = replica.HoldsCheckpoint;
        status.UncheckpointedSeconds = (int)replica.UncheckpointedFor.TotalSeconds;
        status.FollowerToken = replica.Follower?.Token ?? 0;
        status.Epoch = replica.Epoch;
        status.CheckpointSequence = observer.Checkpoints;
        ProtoMapping.Fill(status, replica.LastCheckpoint);
        status.BufferedBytes = replica.BufferedBytes;
        status.CheckpointWanted = observer.IsCheckpointWanted;
        status.Error = Error;
        status.Endpoints.VmView = $"nbd+unix:///{Uid}?socket={parts.Files.VmViewSocket}";
        status.Endpoints.Replication = environment.ReplicationAddress;
        status.Endpoints.ReplicationExport = exports?.Name ?? "";
        status.Io = secondaryVmDisk.Counters();
    }

    /// <summary>Notifies the primary that the agent stops, so that it need not record Stale while it is idle.</summary>
    public async Task AnnounceStopAsync()
    {
        // If this copy stops first and its checkpoint lacks a write, it becomes Stale. So a primary that stops too goes first, if
        // it takes a last checkpoint.
        bool waits = metadata.Current.Spec is { RecoversCheckpoint: true, Settings.AllowsExtraCheckpoint: true };
        long start = environment.Time.GetTimestamp();
        while (waits && IsConnected && environment.Time.GetElapsedTime(start) < PrimaryStopWait)
        {
            await Task.Delay(PrimaryStopPoll, environment.Time);
        }

        if (exports is { } open)
        {
            await Task.WhenAny(open.AnnounceStopAsync(), Task.Delay(StopNoticeTimeout, environment.Time));
        }
    }

    /// <summary>Waits for all running requests. Returns true if the disk was flushed.</summary>
    public async Task<bool> CloseAsync(TimeSpan drain)
    {
        // The requests below may hang in the disk. The VM must not wait for them.
        replica.Follower?.Abort("the secondary was closed");
        await closing.CancelAsync();
        await watching;
        await StopServingAsync();
        await secondaryVmDisk.CloseAsync(drain < VmDiskDrain ? drain : VmDiskDrain);
        await replica.DisposeAsync();
        bool flushed = await disk.FlushAsync() == BlockStatus.Ok;
        await disk.DisposeAsync();
        closing.Dispose();
        return flushed;
    }

    /// <summary>An I/O error may pass, so it does not count.</summary>
    private static bool IsDamagedBuffer(Exception e) =>
        e is StateFileException { Error: not StateFileError.Io } or ReplicationException { Fault: ReplicationFault.Mismatch };

    /// <summary>
    /// A reboot erases the epoch record. A copy that has lost nothing continues without a checkpoint. Its primary may need it to recover
    /// lost writes, and would give it up if it waited for a control plane that is still down.
    /// </summary>
    private static async Task ResumeAfterRebootAsync(SecondaryReplica replica, StoredReplica state, LineageRecord content)
    {
        if (replica.State != ReplicationState.None || state is not { Started: true, Stopped: false }
            || content is not { Current.IsNone: false, Target.IsNone: true, MayBeIncomplete: false })
        {
            return;
        }

        try
        {
            await replica.StartAsync(new(state.Spec.Term), filling: false);
        }
        catch (ReplicationException)
        {
            // The medium of the buffers may be full. The control plane's Start retries, and reports the error.
        }
    }

    private static ValueTask<SecondaryReplica> OpenReplicaAsync(ReplicaParts parts, LayeredDisk disk, ReplicaObserver observer)
    {
        ReplicaSpec spec = parts.Spec;
        return SecondaryReplica.OpenAsync(
            new()
            {
                // The wait is shorter than the primary's timeout. Otherwise every full buffer would degrade the volume.
                Buffer = new(spec.Buffer.LimitBytes, spec.Buffer.OnFull, fullTimeout: parts.Environment.Limits.PeerTimeout * 0.6),
                KeepsCheckpoint = !spec.WithoutCheckpoints,
                StoreCommittedAsync = () => StorePromotedAsync(parts.Metadata),
                BeforeOverwriteAsync = parts.Metadata.EndConsentAsync,
            },
            new(disk, parts.Files.Buffers(spec), parts.Metadata, parts.Lineage),
            new(spec.Term),
            parts.Environment.Time,
            parts.Environment.Observe(Role.Secondary, observer));
    }

    private void Serve() => exports = environment.Replication.Publish(new()
    {
        State = metadata.Current,
        Replica = replica,
        RefusalAsync = RefusalAsync,
        RefusalOfAgentAsync = new PrimaryCheck(parts, closing.Token).RefusalAsync,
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
            StartStaleWatch();
        },
        AnnouncementRefused = reason => log.AnnouncementRefused(Uid, Term.Value, reason),
    });

    private void StartStaleWatch()
    {
        if (watching.IsCompleted && !closing.IsCancellationRequested)
        {
            watching = replica.Tasks.ReportBugAsync(WatchForStaleAsync());
        }
    }

    private async Task WatchForStaleAsync()
    {
        if (await staleCheck.WaitAsync(IsStaleAsync, () => IsConnected, closing.Token))
        {
            BecameStale(this);
        }
    }

    /// <summary>
    /// True if the primary is gone and this copy missed writes. A copy in a resync has no checkpoint to lose, so it counts as stale only
    /// after a failed flush.
    /// </summary>
    private async ValueTask<bool> IsStaleAsync(CancellationToken token) => !IsConnected && await MissesWritesAsync(token);

    private async ValueTask<bool> MissesWritesAsync(CancellationToken token) =>
        replica.State == ReplicationState.Running && hadPrimary
            && (replica.IsResyncing ? HasLostFlush : await staleCheck.IsStaleAsync(token));

    /// <summary>
    /// Returns why a primary cannot connect now, or null. A primary that reconnects has abandoned its former connection, even if it still
    /// looks alive here. That connection is cut, so that an out-of-date copy can be reset first.
    /// </summary>
    private async ValueTask<string?> RefusalAsync(bool isLineage, CancellationToken token)
    {
        if (isLineage ? !await IsStaleAsync(token) : !await MissesWritesAsync(token))
        {
            return null;
        }

        // A hung disk must not block this handshake forever. Blocked handshakes would use up the limit that all volumes share.
        Task cut = exports?.DisconnectAsync() ?? Task.CompletedTask;
        await Task.WhenAny(cut, Task.Delay(environment.Limits.PeerTimeout, environment.Time, token));
        StartStaleWatch();
        return "the secondary missed writes and is preparing for a resync. Try again";
    }

    private async Task StopServingAsync()
    {
        environment.Replication.Remove(Uid);
        await (exports?.CloseAsync() ?? Task.CompletedTask);
        exports = null;
    }
}

/// <summary>What an open role has of its replica, which owns all of it.</summary>
/// <param name="LostFlush">Describes a failed flush of the disk or the lineage, or null.</param>
internal sealed record ReplicaParts(
    IReplicaEnvironment Environment, ReplicaMetadata Metadata, IReplicaFiles Files, ReplicaLineage Lineage, Func<CopyFault?> LostFlush)
{
    public long OpenedAt { get; } = Environment.Time.GetTimestamp();

    public ReplicaSpec Spec => Metadata.Current.Spec;

    public GuardedRecordStore Records => new(Environment.RecordsOf(Spec), Metadata, Environment.NodeName);

    /// <exception cref="OperationCanceledException">Also after the timeout.</exception>
    public async Task<VolumeRecord?> ReadRecordAsync(TimeSpan timeout, CancellationToken token)
    {
        using CancellationTokenSource late = new(timeout, Environment.Time);
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token, late.Token);
        return await Records.ReadAsync(limit.Token);
    }
}
