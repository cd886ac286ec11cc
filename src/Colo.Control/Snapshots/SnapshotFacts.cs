using Colo.Contracts;

namespace Colo.Control;

/// <param name="Time">Of an imported backup, which no node can describe.</param>
/// <param name="SizeBytes">Of an imported backup.</param>
public sealed record BackupProgress(BackupStatus Status, DateTimeOffset? Time = null, long? SizeBytes = null)
{
    public string? Consistency { get; init; }
}

/// <summary>Everything that decides the status of one snapshot. The functions are pure.</summary>
/// <param name="Volume">Null if the snapshot names none, or if it is gone.</param>
public sealed record SnapshotFacts(ReplicatedVolumeSnapshot Snapshot, ReplicatedVolume? Volume, VolumeSnapshots Seen)
{
    public SnapshotObstacle? Obstacle { get; init; }

    /// <summary>Null if this reconcile has not asked.</summary>
    public BackupProgress? Progress { get; init; }

    /// <summary>A volume or claim that still has to copy the deleted snapshot.</summary>
    public string? Reader { get; init; }

    public bool IsDeleted { get; init; } = Snapshot.Metadata.DeletionTimestamp is not null;

    public ObservedSnapshot? Local => Seen.Find(Snapshot.RecordedId());

    /// <summary>The status of a former target is cleared first, because the calls for backups read it.</summary>
    public bool NeedsBackup =>
        Spec.BackupTarget is not null && IsTaken && IsBackupWanted && !Snapshot.HasChangedTarget();

    /// <summary>Each copy holds the definition of the VM, or the snapshot is only in its backup, which holds it too.</summary>
    public bool IsDefinitionStored =>
        AllHaveAnswered && (Local is { } local ? local.DefinitionNodes.Count == local.Nodes.Count : Snapshot.HasCompleteBackup());

    /// <summary>The reader of a deleted snapshot still needs its backup to be looked up and checked.</summary>
    private bool IsBackupWanted => !IsDeleted || ((Spec.Backup ?? Backup?.Reference) is not null && Reader is not null);

    private SnapshotSpec Spec => Snapshot.Spec;

    private BackupStatus? Backup => Progress is not null ? Progress.Status with { Target = Spec.BackupTarget }
        : Snapshot.HasChangedTarget() ? null
        : Snapshot.Status?.Backup;

    private bool IsInBackup => Backup.IsWhole();

    private bool IsTaken => Spec.Backup is not null || SnapshotIdentity.IsId(Snapshot.RecordedId());

    /// <summary>A failure without any snapshot may mean that the volume's record was unavailable.</summary>
    private bool AllHaveAnswered => Seen.SilentNodes.Count == 0 && (Seen.All.Count > 0 || Seen.Failures.Count == 0);

    /// <summary>True if keepLocal lets the nodes give up the snapshot. Times in the future are compared only with each other.</summary>
    /// <remarks>A block that stays unreadable is a gap in each later backup. That must not fill the nodes with snapshots.</remarks>
    public static bool IsSuperseded(
        ReplicatedVolumeSnapshot snapshot, IEnumerable<ReplicatedVolumeSnapshot> ofVolume, DateTimeOffset now) =>
        !snapshot.Spec.KeepLocal && IsUploaded(snapshot) && ofVolume.Any(
            other => IsUploaded(other) && other.Metadata.DeletionTimestamp is null && other.Spec.BackupTarget == snapshot.Spec.BackupTarget
                && other.Status!.Time > snapshot.Status!.Time
                && StoredTime.IsAhead(other.Status.Time, now) == StoredTime.IsAhead(snapshot.Status.Time, now));

    public SnapshotStatus ToStatus()
    {
        SnapshotStatus before = Snapshot.Status ?? new();
        (SnapshotPhase phase, string reason, string message) = Summary();
        return before with
        {
            Phase = phase,
            Message = IsDeleted && phase != SnapshotPhase.Deleting
                ? $"{message}. The deletion waits until it is copied to {Reader}, or until that is deleted"
                : message,
            Id = before.Id ?? Local?.Id,
            Time = Local?.Time ?? before.Time ?? Progress?.Time,
            Size = (Local?.Identity.SizeBytes ?? before.Size?.Bytes ?? Progress?.SizeBytes) is { } bytes ? new ByteQuantity(bytes) : null,
            Consistency = before.Consistency ?? ConsistencyIn(
                Progress?.Consistency ?? (IsTaken ? Snapshot.AnnotatedWith(ReplicatedVolumeSnapshot.ConsistencyAnnotation) : null)),
            VmDefinition = null,
            Nodes = Local?.Nodes ?? [],
            UsedBytes = Local?.UsedBytes ?? 0,
            Backup = Backup,
            Conditions = [Condition(ConditionType.Ready, phase == SnapshotPhase.Ready, reason, message), Protection()],
        };
    }

    private static bool IsUploaded(ReplicatedVolumeSnapshot snapshot) =>
        snapshot.HasCompleteBackup() || (!snapshot.HasChangedTarget() && snapshot.Status is { } status && status.Backup.HasGaps());

    private static SnapshotConsistency? ConsistencyIn(string? text) =>
        Enum.GetValues<SnapshotConsistency>().Cast<SnapshotConsistency?>().FirstOrDefault(known => $"{known}" == text);

    private (SnapshotPhase Phase, string Reason, string Message) Summary()
    {
        if (Snapshot.IsBeingRemoved() || (IsDeleted && (Reader is null || !IsTaken)))
        {
            return Plain(SnapshotPhase.Deleting, Seen.SilentNodes.Count > 0
                ? $"the deletion waits until {string.Join(" and ", Seen.SilentNodes)} answers, or is replaced"
                : Seen.Failures is [var failure, ..] ? $"it is being removed: {failure}" : "it is being removed");
        }

        if (!IsTaken)
        {
            SnapshotObstacle obstacle = Snapshot.RecordedId() is null ? Obstacle ?? new(SnapshotReason.NotTaken, "it is being taken")
                : new(SnapshotReason.InvalidId, $"the annotation {ReplicatedVolumeSnapshot.IdAnnotation} is not the ID of a snapshot");
            return (SnapshotPhase.Pending, obstacle.Reason, obstacle.Message);
        }

        if (Local?.Loss is { } loss && Spec.BackupTarget is null)
        {
            return (SnapshotPhase.Unavailable, UnreadableBlocks.Reason, loss);
        }

        if (IsInBackup || (Local is not null && Spec.BackupTarget is null))
        {
            return Plain(SnapshotPhase.Ready, $"it is {Places()}");
        }

        if (Backup?.Damage is { } damage)
        {
            string lost = $"its backup in {Spec.BackupTarget} is incomplete";
            return Local is not null && !Backup.HasGaps()
                    ? (SnapshotPhase.Uploading, damage.Reason, $"{lost}, and is being uploaded again")
                : Spec.IsSalvaged(Backup) ? Plain(SnapshotPhase.Ready, $"{lost}, so {new ByteQuantity(damage.LostBytes)} read as zeroes")
                : (SnapshotPhase.Unavailable, damage.Reason, $"{lost} ({damage.Reason}): {damage.Message}");
        }

        SnapshotPhase phase = Local is not null ? SnapshotPhase.Uploading
            : Spec.Backup is not null ? SnapshotPhase.Pending
            : SnapshotPhase.Unavailable;
        return phase == SnapshotPhase.Unavailable ? Plain(phase, WhyNotLocal())
            : Backup?.Reason is { } cause ? (phase, cause, $"the target {Spec.BackupTarget} fails, which is retried: {Backup.Message}")
            : Plain(phase, $"it is being {(Local is null ? "looked up in" : "uploaded to")} the target {Spec.BackupTarget}");

        static (SnapshotPhase, string, string) Plain(SnapshotPhase phase, string message) => (phase, $"{phase}", message);
    }

    private VolumeCondition Protection()
    {
        (bool holds, string reason, string message) = Local switch
        {
            { Unprotected: null, GoodCopies: > 2 } => (true, SnapshotReason.OnAllNodes, $"it is {Places()}"),
            { Unprotected: { } lack, GoodCopies: > 1 } => (true, SnapshotReason.OnTwoOfThreeNodes, $"it is {Places()}, but {lack}"),
            { Unprotected: null, Nodes.Count: > 1 } => (true, SnapshotReason.OnBothNodes, $"it is {Places()}"),
            null when IsInBackup && AllHaveAnswered => (true, SnapshotReason.OnlyInBackup, $"it is {Places()}"),
            _ when IsInBackup => (true, SnapshotReason.InBackup, $"it is {Places()}"),
            null when Backup?.Damage is not null && AllHaveAnswered =>
                (false, SnapshotReason.OnlyInBackup, $"it is only in {Spec.BackupTarget}, and that backup is incomplete"),
            _ when !IsTaken || Spec.Backup is not null => (false, SnapshotReason.NotTaken, "it has no content yet"),
            null => (false, AllHaveAnswered ? SnapshotReason.NotOnNodes : SnapshotReason.CopyMissing, WhyNotLocal()),
            { Unprotected: null } when Volume?.Spec.Replicas == 1 => (false, SnapshotReason.SingleCopy, "its volume has one copy"),
            { Loss: { } loss } => (false, UnreadableBlocks.Reason, loss),
            { } local => (false, SnapshotReason.CopyMissing, local.Unprotected ?? "its volume has no secondary"),
        };
        return Condition(ConditionType.Protected, holds, reason, message);
    }

    private string Places() => string.Join(
        " and ",
        new[] { Local is { } local ? $"on {string.Join(" and ", local.Nodes)}" : null, IsInBackup ? $"in {Spec.BackupTarget}" : null }
            .OfType<string>());

    private string WhyNotLocal() =>
        Volume is null ? $"the volume {Spec.Volume} does not exist"
        : Seen.SilentNodes.Count > 0 ? $"the snapshots of {string.Join(" and ", Seen.SilentNodes)} are unknown, and no other node has it"
        : AllHaveAnswered ? $"no node of the volume {Spec.Volume} has it"
        : Seen.Failures[0];

    private VolumeCondition Condition(string type, bool holds, string reason, string message) => new()
    {
        Type = type,
        Status = holds ? "True" : "False",
        Reason = reason,
        Message = message,
        ObservedGeneration = Snapshot.Metadata.Generation,
    };
}
