namespace Colo.Contracts;

/// <summary>Takes snapshots of its namespace's claims or VMs at fixed times, and deletes old ones. Its deletion keeps them.</summary>
public sealed record SnapshotSchedule
{
    public const string KindName = "SnapshotSchedule";
    public const string Plural = "snapshotschedules";

    /// <summary>API group and version of the object.</summary>
    public string ApiVersion { get; init; } = ReplicatedVolume.GroupVersion;

    /// <summary>Kind of the object.</summary>
    public string Kind { get; init; } = KindName;

    public required ObjectMetadata Metadata { get; init; }

    /// <summary>Desired state of the schedule.</summary>
    public required ScheduleSpec Spec { get; init; }

    /// <summary>Current state of the schedule. The operator writes it.</summary>
    public ScheduleStatus? Status { get; init; }
}

public sealed record ScheduleSpec
{
    /// <summary>Selects claims by their labels. If it is empty, all bound claims of this driver in the namespace are selected.</summary>
    public ClaimSelector Selector { get; init; } = new();

    /// <summary>Selects VMs instead of claims, and all if it is empty. It excludes selector, className and group.</summary>
    public ClaimSelector? Vms { get; init; }

    /// <summary>Name of a backup target of the chart, to which each snapshot is uploaded. It needs no snapshot-controller.</summary>
    public string? BackupTarget { get; init; }

    /// <summary>Only with backupTarget. If false, the nodes keep only the newest snapshot, and the target keeps the others.</summary>
    public bool? KeepLocal { get; init; }

    /// <summary>Policy for freezing the filesystems. The default is IfPossible for a VM, and Never for a claim.</summary>
    public FreezePolicy? Freeze { get; init; }

    /// <summary>Minute, hour, day of the month, month and day of the week, such as `30 2 * * *`, or a macro such as `@hourly`.</summary>
    public required string Cron { get; init; }

    /// <summary>IANA time zone for `cron` and `keep`, such as `Europe/Berlin`.</summary>
    public string TimeZone { get; init; } = "UTC";

    /// <summary>Name of the VolumeSnapshotClass, or of the VolumeGroupSnapshotClass for a group. Without it, the default is used.</summary>
    public string? ClassName { get; init; }

    /// <summary>If true, each run takes one group of all selected claims, which has one point in time.</summary>
    public bool Group { get; init; }

    /// <summary>If true, the schedule neither creates nor deletes snapshots.</summary>
    public bool Suspend { get; init; }

    /// <summary>The ready snapshots to keep for each claim or VM. One stays if any rule keeps it. At least one rule must be set.</summary>
    public required Retention Keep { get; init; }
}

public sealed record ClaimSelector
{
    /// <summary>Labels that a claim or a VM must have.</summary>
    public IReadOnlyDictionary<string, string>? MatchLabels { get; init; }

    /// <summary>Requirements that its labels must meet.</summary>
    public IReadOnlyList<LabelRequirement>? MatchExpressions { get; init; }
}

public sealed record LabelRequirement
{
    /// <summary>Key of the label.</summary>
    public required string Key { get; init; }

    /// <summary>Relation between the label and the values.</summary>
    public required LabelOperator Operator { get; init; }

    /// <summary>Values for In and NotIn.</summary>
    public IReadOnlyList<string>? Values { get; init; }
}

public enum LabelOperator
{
    In,
    NotIn,
    Exists,
    DoesNotExist,
}

public sealed record Retention
{
    /// <summary>Keeps this many of the newest snapshots.</summary>
    public int Last { get; init; }

    /// <summary>Keeps the newest snapshot of each of this many days. Days without a snapshot do not count.</summary>
    public int Daily { get; init; }

    /// <summary>Keeps the newest snapshot of each of this many weeks. A week begins on Monday.</summary>
    public int Weekly { get; init; }

    /// <summary>Keeps the newest snapshot of each of this many months.</summary>
    public int Monthly { get; init; }
}

public sealed record ScheduleStatus
{
    /// <summary>The metadata.generation on which this status is based.</summary>
    public long? ObservedGeneration { get; init; }

    /// <summary>Due time of the last run whose snapshots were all created.</summary>
    public DateTimeOffset? LastScheduleTime { get; init; }

    /// <summary>Due time of the next run. It is absent while the schedule is suspended or invalid.</summary>
    public DateTimeOffset? NextScheduleTime { get; init; }

    /// <summary>Each selected claim or VM has had a ready snapshot that was due at this time or later.</summary>
    public DateTimeOffset? LastSuccessTime { get; init; }

    /// <summary>Newest due time of the snapshots taken while a clock was ahead. Runs up to this time get names that end in `-2`.</summary>
    public DateTimeOffset? MisdatedUntil { get; init; }

    /// <summary>Time of the last change of the spec. The backups of earlier runs can be restored for some days after they expire.</summary>
    public DateTimeOffset? SpecChangeTime { get; init; }

    /// <summary>The condition Ready. It is False if the schedule is suspended or invalid, or if a run fails.</summary>
    public IReadOnlyList<VolumeCondition> Conditions { get; init; } = [];
}
