using System.Globalization;
using Colo.Contracts;

namespace Colo.Control;

/// <param name="SilentFor">Measured by the observer's monotonic clock. Zero: reachable.</param>
public sealed record ObservedReplica(string Node, TimeSpan SilentFor)
{
    public bool Answers => SilentFor == TimeSpan.Zero;

    public DateTimeOffset? LastSeen { get; init; }

    /// <summary>Uses a timestamp instead of a duration, because the message is read later.</summary>
    public string Silence =>
        $"{Node} has not answered since "
        + (LastSeen?.UtcDateTime.ToString("yyyy-MM-dd HH:mm:ss 'UTC'", CultureInfo.InvariantCulture) ?? "the control plane started");

    /// <summary>Secondary of the record: how long its agent has answered no call. It may still renew its Lease.</summary>
    public TimeSpan UnreachableFor { get; init; }

    /// <summary>How long its agent or its pool has been unavailable.</summary>
    internal TimeSpan Outage => new[] { PoolFailingFor ?? default, SilentFor, UnreachableFor }.Max();

    /// <summary>The agent announced its shutdown, so it is probably restarting.</summary>
    public bool StoppedGracefully { get; init; }

    /// <summary>The agent has announced its shutdown, and still answers.</summary>
    public bool IsStopping { get; init; }

    /// <inheritdoc cref="NodeStatus.IsOutdated"/>
    public bool IsAgentOutdated { get; init; }

    public Role Role { get; init; }

    public ReplicaState State { get; init; }

    /// <summary>The state is Faulted only because the agent is still opening the replica after its start, or is closing it.</summary>
    public bool IsOpening { get; init; }

    /// <summary>The state is Faulted only because a call is closing the primary, for example to release or reopen it.</summary>
    public bool IsClosing { get; init; }

    public long Term { get; init; }

    /// <summary>The highest term that the replica has seen, or 0 if not reported.</summary>
    public long HighestTerm { get; init; }

    public string RecordId { get; init; } = "";

    public long RecordRevision { get; init; }

    /// <summary>All consumers with a lower token are revoked. A value above 0 also shows that the disk has been used.</summary>
    public long RevokedBelow { get; init; }

    /// <summary>Primary: the state of its secondary in the record, as it last read or wrote it. Null if unknown.</summary>
    public SecondaryState? RecordedSecondary { get; init; }

    /// <summary>Primary: the link to its secondary is up. Secondary: a primary is connected.</summary>
    public bool Connected { get; init; }

    /// <summary>Secondary: the connection has not timed out yet, but the primary's machine no longer answers on it.</summary>
    public bool IsPrimarySilent { get; init; }

    /// <summary>Secondary: the primary's machine is running. Its agent may be frozen, or cut off from the control plane only.</summary>
    public bool HearsPrimary => Answers && Connected && !IsPrimarySilent;

    /// <summary>Secondary: the age of the oldest write that its checkpoint lacks, when it last saw the primary.</summary>
    public TimeSpan UncheckpointedFor { get; init; }

    /// <inheritdoc cref="ObservedAgent.AnswersFor"/>
    public TimeSpan? AnswersFor { get; init; }

    /// <summary>Primary: the node that it replicates to, or last did. Null if unknown or none.</summary>
    public string? PeerNode { get; init; }

    /// <summary>Primary: the address that it connects to. Secondary: the address that it listens on. Empty: unknown.</summary>
    public string ReplicationAddress { get; init; } = "";

    /// <summary>Primary: the error of the last attempt to attach the secondary, or empty.</summary>
    public string AttachFailure { get; init; } = "";

    public bool Suspended { get; init; }

    public string SuspendedReason { get; init; } = "";

    /// <summary>Progress of a running resync, from 0 to 1.</summary>
    public double? ResyncRatio { get; init; }

    /// <summary>Primary: the unreadable data that blocks the resync, and the remedy. Otherwise empty.</summary>
    public string ResyncObstacle { get; init; } = "";

    /// <summary>The <see cref="ReplicaSettings.Hash"/> that the replica last received. Null if it is not open.</summary>
    public string? SettingsHash { get; init; }

    /// <summary>Primary: the rate limit of the current or last verify. 0: unlimited. Null if it is not open.</summary>
    public long? VerifyBytesPerSecond { get; init; }

    /// <summary>Primary: either copy came back from a power loss, and no verify has completed since.</summary>
    public bool VerifyWanted { get; init; }

    /// <summary>It lost power, failed a flush or was reverted since it was last attached. False for a serving primary.</summary>
    public bool MayMissWrites { get; init; }

    /// <summary>Its agent died in a flush, which has probably succeeded. A faulted primary has no other fault.</summary>
    public bool HasInterruptedFlush { get; init; }

    /// <summary>Primary: it is faulted only because it has not attached its secondary since an orderly reboot.</summary>
    public bool HasRebooted { get; init; }

    /// <summary>It is faulted only because its disk has not answered in time.</summary>
    public bool IsDiskHung { get; init; }

    /// <summary>The higher this is, the more likely the copy lacks unflushed writes.</summary>
    public int RiskOfLoss => MayMissWrites ? 2 : HasInterruptedFlush ? 1 : 0;

    /// <summary>The fill state that the replica has stored. It outlives a lost record.</summary>
    public FillState Fill { get; init; }

    /// <summary>The round to which <see cref="Fill"/> belongs, if that is a revert. Only its round and snapshot count.</summary>
    public VolumeFill? Revert { get; init; }

    public long FillRound => Revert?.Round ?? 0;

    /// <summary>It holds snapshots that can be read.</summary>
    public bool HasSnapshots { get; init; }

    public long SnapshotBytes { get; init; }

    /// <summary>The space that its disk takes. 0 unless its pool is thin.</summary>
    public long DataBytes { get; init; }

    /// <summary>Primary: each of its secondaries. The other properties describe its partner. An outdated agent reports none.</summary>
    public IReadOnlyList<PeerReport> Peers { get; init; } = [];

    /// <summary>Primary: the running fill.</summary>
    public FillReport? FillReport { get; init; }

    /// <summary>Primary: it has lost acknowledged writes, and is copying them back from the secondary.</summary>
    public bool RecoversWrites { get; init; }

    public bool CannotRepair { get; init; }

    public bool RejectsSecondary { get; init; }

    /// <summary>Primary: it holds all I/O until its first attach, and has not given up its secondary.</summary>
    public bool AwaitsSecondary { get; init; }

    /// <summary>Primary: the other copy was stopped in order, and stays InSync until a request comes.</summary>
    public bool DefersStale { get; init; }

    /// <summary>Secondary: a resync is running, and a forced failover can still promote the previous content.</summary>
    public bool HoldsOlder { get; init; }

    /// <summary>While detached or resyncing: the generation ID of the complete content. Empty: unknown or none.</summary>
    public string Content { get; init; } = "";

    public long ContentSyncPoint { get; init; }

    public IReadOnlyList<FormerPeer> FormerPeers { get; init; } = [];

    /// <summary>A resync has begun on this secondary, and no complete content is left.</summary>
    public bool IsPartlyFilled => this is { Role: not Role.Primary, State: ReplicaState.Syncing, HoldsOlder: false, Content.Length: 0 };

    /// <summary>It has never had a generation.</summary>
    public bool IsEmpty => this is { Connected: false, HoldsOlder: false, Content.Length: 0, FormerContents.Count: 0 };

    /// <summary>A complete secondary with a connected primary. It has that primary's content, and reports none of its own.</summary>
    public bool IsReplicating => this is { Role: Role.Secondary, State: ReplicaState.Running, Connected: true };

    /// <summary>A guest is admitted only after the fill. A secondary may learn of that guest before it reads the record.</summary>
    public FillState KnownFill =>
        this is { Fill: FillState.Pending, Revert: null, RevokedBelow: > 0 } && !IsPartlyFilled && !HoldsOlder ? FillState.Complete : Fill;

    /// <summary>The generations that came before <see cref="Content"/>, newest first.</summary>
    public IReadOnlyList<string> FormerContents { get; init; } = [];

    /// <summary>Another ID of <see cref="Content"/>, from an attach that did not finish. Otherwise null.</summary>
    public string? AnnouncedContent { get; init; }

    /// <summary>This copy had the other's generation and has changed since. So the other is an outdated copy of it.</summary>
    public bool IsNewerThan(ObservedReplica other) =>
        Content.Length > 0 && Content != other.Content && FormerContents.Contains(other.Content);

    /// <summary>Two secondaries may have left the same generation at different sync points.</summary>
    internal bool IsAheadOf(ObservedReplica other) =>
        IsNewerThan(other) || (Content.Length > 0 && Content == other.Content && ContentSyncPoint > other.ContentSyncPoint);

    /// <summary>The replica was prepared for a volume with checkpoints. Null if unknown.</summary>
    public bool? KeepsCheckpoint { get; init; }

    /// <summary>Secondary: it rejects writes of a secondary VM. Null if unknown.</summary>
    public bool? IsVmDiskReadOnly { get; init; }

    /// <summary>Secondary: it has a checkpoint that a failover can go back to. Null if unknown.</summary>
    public bool? HoldsCheckpoint { get; init; }

    /// <summary>The term of the last check before a failover, if that failover goes to the last checkpoint. Otherwise 0.</summary>
    public long CheckpointFailoverTerm { get; init; }

    /// <summary>The term of the last check before a forced failover, or 0.</summary>
    public long ForcedTerm { get; init; }

    /// <summary>Secondary: it is complete, but a failover can recover only its latest write.</summary>
    public bool LacksCheckpoint => State == ReplicaState.Running && HoldsCheckpoint == false;

    /// <summary>Secondary: the fencing token of the secondary VM that follows it, or 0.</summary>
    public long FollowerToken { get; init; }

    /// <summary>Secondary: only its secondary VM takes checkpoints, and a promotion waits for that VM.</summary>
    public bool IsFollowed => FollowerToken > 0;

    public long BufferedBytes { get; init; }

    public long BufferLimitBytes { get; init; }

    public bool CheckpointWanted { get; init; }

    public TimeSpan SinceCheckpoint { get; init; }

    /// <summary>One of the seven replication errors, a fault, or null.</summary>
    public string? Error { get; init; }

    /// <summary>0: unknown.</summary>
    public long SizeBytes { get; init; }

    /// <summary>The largest size for which the replica's pool has room. Null if unknown.</summary>
    public long? MaxSizeBytes { get; init; }

    public string? Pool { get; init; }

    /// <summary>The agent is reachable without this replica. This is how long attempts to open it have been repeated.</summary>
    public TimeSpan MissingFor { get; init; }

    /// <summary>How long repeated calls have ended in <see cref="ActionOutcome.IsRejection"/> in this outage.</summary>
    public TimeSpan RejectingFor { get; init; }

    /// <summary>How long the replica has reported a fault in this outage, while the control plane could try to reopen it.</summary>
    public TimeSpan FaultedFor { get; init; }

    /// <summary>How long its agent or pool was away while a copy that may lack writes answered. Null: not measured.</summary>
    public TimeSpan? AwaitedFor { get; init; }

    /// <summary>Time that the volume's pool has been failing its probe, by the observer's clock. Null if it is not failing.</summary>
    public TimeSpan? PoolFailingFor { get; init; }

    public string? PoolFault { get; init; }

    /// <summary>The pool's probe times out, or did so a moment ago.</summary>
    public bool IsPoolSlow { get; init; }

    /// <summary>Time since the node last reported a guest that needs a replica there. Null: it has reported none.</summary>
    public TimeSpan? SinceGuest { get; init; }

    /// <summary>The last probe ended with an error, not with a timeout.</summary>
    public bool HasPoolError { get; init; }

    /// <summary>Its disk is late, but may still have every write. No timeout can tell a slow disk from a hung one.</summary>
    public bool IsStalled => Answers && (IsPoolSlow || (IsDiskHung && PoolFailingFor is null));

    /// <summary>Unlike <see cref="IsStalled"/>, this ends as soon as the disk answers, even with an error.</summary>
    public bool IsDiskSilent => IsStalled && !HasPoolError && (IsDiskHung || PoolFailingFor is not null);

    /// <summary>Its agent answers, and its pool passes the probe.</summary>
    internal bool IsAvailable => Answers && PoolFailingFor is null;

    internal bool IsUsable => IsAvailable && State is not (ReplicaState.Absent or ReplicaState.WaitingArbiter or ReplicaState.Faulted);

    internal bool ResyncsOverOlder => State == ReplicaState.Syncing && HoldsOlder;

    internal PeerReport? PeerOf(string node) => Peers.FirstOrDefault(peer => peer.Node == node);

    /// <summary>Primary: that copy's content is unrelated or newer, so only a user may discard it.</summary>
    internal bool Rejects(string node) => PeerOf(node)?.Rejected == true || (RejectsSecondary && (Peers.Count < 2 || PeerNode == node));

    internal bool MustGrowFor(VolumeRecord record) => SizeBytes > 0 && SizeBytes < record.MinSizeBytes;

    /// <summary>It is the primary of the record's term, and the record has a secondary in sync.</summary>
    internal bool LeadsInSync(VolumeRecord record) => IsPrimaryOf(record.Term) && record.SecondaryState == SecondaryState.InSync;

    public bool IsPrimaryOf(long term) => Answers && Role == Role.Primary && Term == term;

    public bool IsSecondaryOf(long term) => Answers && Role == Role.Secondary && Term == term;

    public bool Serves => Role == Role.Primary &&
        State is ReplicaState.Prepared or ReplicaState.Syncing or ReplicaState.Running or ReplicaState.Degraded or ReplicaState.FailingOver
            or ReplicaState.FailoverFailed or ReplicaState.Done;

    /// <summary>A secondary may report Running during a resync. Only the primary reports the progress.</summary>
    public static ObservedReplica Reported(string node, VolumeStatus status, TimeSpan sinceCheckpoint) => new(node, TimeSpan.Zero)
    {
        Role = Choice.Known(status.Role, Role.None),
        State = Choice.Known(status.State, ReplicaState.Absent),
        IsOpening = status.Opening,
        IsClosing = status is { State: ReplicaState.Faulted, Fault.Length: 0 },
        Term = status.Term,
        HighestTerm = status.HighestTerm,
        RecordId = status.RecordId,
        RecordRevision = status.RecordRevision,
        RevokedBelow = status.RevokedBelow,
        RecordedSecondary = status.SecondaryState == SecondaryState.Unspecified
            ? null
            : Choice.Known(status.SecondaryState, SecondaryState.None),
        Connected = status.Connected,
        IsPrimarySilent = status.PrimarySilent,
        UncheckpointedFor = TimeSpan.FromSeconds(status.UncheckpointedSeconds),
        PeerNode = status.Peer?.Node is { Length: > 0 } peer ? peer : null,
        ReplicationAddress = (status.Role == Role.Primary ? status.Peer?.ReplicationAddress : status.Endpoints?.Replication) ?? "",
        Suspended = status.Suspended,
        SuspendedReason = status.SuspendedReason,
        ResyncRatio = status.Resync is { TotalBytes: > 0 } resync ? (double)resync.DoneBytes / resync.TotalBytes : null,
        ResyncObstacle = status.Resync?.Obstacle ?? "",
        BufferedBytes = status.BufferedBytes,
        BufferLimitBytes = status.BufferLimitBytes,
        CheckpointWanted = status.CheckpointWanted,
        MayMissWrites = status.MayMissWrites,
        HasInterruptedFlush = status.InterruptedFlush,
        HasRebooted = status.Rebooted,
        IsDiskHung = status.DiskHung,
        Fill = status.FillState,
        Revert = status.FillRound > 0 && SnapshotIdentity.IsId(status.FillRevert)
            ? VolumeFill.Reverting(status.FillRevert, status.FillRound)
            : null,
        SnapshotBytes = Math.Clamp(status.SnapshotsUsedBytes, 0, VolumeRules.MaxSizeBytes),
        DataBytes = Math.Clamp(status.DataBytes, 0, VolumeRules.MaxSizeBytes),
        HasSnapshots = status is { Snapshots: > 0, State: not ReplicaState.Faulted },
        FillReport = status.Fill,
        Peers = status.Peers,
        CheckpointFailoverTerm = status.CheckpointFailoverTerm,
        ForcedTerm = status.ForcedTerm,
        RecoversWrites = status.RecoversWrites,
        CannotRepair = status.CannotRepair,
        RejectsSecondary = status.RejectsSecondary,
        AwaitsSecondary = status.AwaitsSecondary,
        DefersStale = status.DefersStale,
        HoldsOlder = status.HoldsOlder,
        Content = status.Content,
        AnnouncedContent = status.AnnouncedContent.Length > 0 ? status.AnnouncedContent : null,
        ContentSyncPoint = status.ContentSyncPoint,
        FormerPeers = status.FormerPeers,
        FormerContents = status.FormerContents,
        KeepsCheckpoint = status.HasWithoutCheckpoints ? !status.WithoutCheckpoints : null,
        IsVmDiskReadOnly = status.HasReadOnlyVmDisk ? status.ReadOnlyVmDisk : null,
        HoldsCheckpoint = status.HasHoldsCheckpoint ? status.HoldsCheckpoint : null,
        FollowerToken = status.FollowerToken,
        AttachFailure = status.AttachFailure,
        SinceCheckpoint = sinceCheckpoint,
        SizeBytes = status.SizeBytes,
        SettingsHash = status.HasSettingsHash ? status.SettingsHash : null,
        VerifyBytesPerSecond = status.Verify?.MaxBytesPerSecond,
        VerifyWanted = status.Verify is { Wanted: true },
        Pool = status.Pool,
        Error = status.Fault.Length > 0 ? status.Fault : status.Error?.Message,
    };
}
