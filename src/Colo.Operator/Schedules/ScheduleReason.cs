namespace Colo.Operator.Schedules;

/// <summary>Reasons of a schedule's condition Ready.</summary>
internal static class ScheduleReason
{
    /// <summary>The schedule runs. Its message may have warnings.</summary>
    public const string Scheduled = "Scheduled";

    /// <summary>The schedule runs, but keeps more snapshots than a volume holds.</summary>
    public const string KeepsTooMany = "KeepsTooMany";

    /// <summary>spec.suspend is set.</summary>
    public const string Suspended = "Suspended";

    /// <summary>A field is invalid.</summary>
    public const string InvalidSpec = "InvalidSpec";

    /// <summary>spec.backupTarget names no target of the chart.</summary>
    public const string UnknownTarget = "UnknownTarget";

    /// <summary>The schedule needs a snapshot class, and the cluster lacks the CRDs of the snapshot-controller.</summary>
    public const string SnapshotApiMissing = "SnapshotApiMissing";

    /// <summary>The selector matches no bound claim.</summary>
    public const string NoClaims = "NoClaims";

    /// <summary>spec.vms matches no VM.</summary>
    public const string NoVms = "NoVms";

    /// <summary>A snapshot cannot be created or deleted.</summary>
    public const string WriteFailed = "WriteFailed";

    /// <summary>A snapshot reports an error.</summary>
    public const string SnapshotFailed = "SnapshotFailed";

    /// <summary>The schedule runs, but a run has had no ready snapshot for an hour.</summary>
    public const string Late = "Late";
}
