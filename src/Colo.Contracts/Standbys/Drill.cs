namespace Colo.Contracts;

public sealed record DrillSpec
{
    private const string WorkloadPattern = "^[a-z0-9][-a-z0-9]*/(vm|pvc)/[a-z0-9][-a-z0-9.]*$";

    /// <summary>When the drill runs, like `cron` of a SnapshotSchedule.</summary>
    [Text(100, MinLength = 1)]
    public string Cron { get; init; } = "0 3 * * *";

    /// <summary>Time zone of the schedule, as an IANA name such as Europe/Berlin.</summary>
    [Text(63, MinLength = 1)]
    public string TimeZone { get; init; } = "UTC";

    /// <summary>If true, a drill runs only on request.</summary>
    public bool Suspend { get; init; }

    /// <summary>Time that a guest gets to boot. A drill also fails if another step makes no progress for this long.</summary>
    [Bounds(Min = "5s", Max = "6h")]
    public Duration Timeout { get; init; } = new(TimeSpan.FromMinutes(10));

    /// <summary>VMs and claims that are followed, but get no drill.</summary>
    [Items(Max = 256)]
    [Text(321, Pattern = WorkloadPattern, Allowed = "NAMESPACE/vm/NAME or NAMESPACE/pvc/NAME")]
    public IReadOnlyList<string> Exclude { get; init; } = [];

    /// <summary>
    /// VMs without a guest agent. Such a VM passes if an operating system starts, writes to its disks and runs until the timeout.
    /// </summary>
    [Items(Max = 256)]
    [Text(321, Pattern = "^[a-z0-9][-a-z0-9]*/vm/[a-z0-9][-a-z0-9.]*$", Allowed = "NAMESPACE/vm/NAME")]
    public IReadOnlyList<string> WithoutAgent { get; init; } = [];

    /// <summary>
    /// If true, the kernel of a node mounts the clone of an XFS claim, as it would after a promotion. Nothing else can replay XFS's log.
    /// </summary>
    public bool MountXfs { get; init; }

    public bool Covers(string workload) => !Exclude.Contains(workload, StringComparer.Ordinal);
}

public sealed record DrillStatus
{
    /// <summary>Due time of the next drill.</summary>
    public DateTimeOffset? NextTime { get; init; }

    /// <summary>Why drills do not run as planned. It is absent if they do.</summary>
    public string? Message { get; init; }

    /// <summary>The last accepted value of the annotation colo.dev/drill-request.</summary>
    public string? Request { get; init; }

    /// <summary>The VMs and claims whose requested drill has not ended yet.</summary>
    public IReadOnlyList<RequestedDrill> Requested { get; init; } = [];

    /// <summary>The drill that is in progress.</summary>
    public DrillRun? Running { get; init; }

    /// <summary>One entry for each VM and claim that has had a drill.</summary>
    public IReadOnlyList<DrillResult> Results { get; init; } = [];
}

public sealed record RequestedDrill
{
    /// <summary>NAMESPACE/vm/NAME or NAMESPACE/pvc/NAME.</summary>
    public string Workload { get; init; } = "";

    /// <summary>If true, the drill reads all its backups from the target.</summary>
    public bool ReadsData { get; init; }
}

public sealed record DrillRun
{
    /// <summary>Identifies the drill. The names of its clones contain it.</summary>
    public string Id { get; init; } = "";

    /// <summary>NAMESPACE/vm/NAME or NAMESPACE/pvc/NAME.</summary>
    public string Workload { get; init; } = "";

    /// <summary>How far the drill is.</summary>
    public DrillStep Step { get; init; }

    /// <summary>Describes the progress of the step.</summary>
    public string Message { get; init; } = "";

    /// <summary>The snapshots of the state that is being checked.</summary>
    public IReadOnlyList<string> Snapshots { get; init; } = [];

    /// <summary>Time of that state.</summary>
    public DateTimeOffset? StateTime { get; init; }

    /// <summary>Grows while the step advances. Its unit depends on the step.</summary>
    public long Progress { get; init; }

    /// <summary>Time at which the step has last advanced.</summary>
    public DateTimeOffset ProgressTime { get; init; }

    /// <summary>Why the check of the backups has failed, in CamelCase. The drill still checks the clone.</summary>
    public string? BackupReason { get; init; }

    /// <summary>Result of the check of the backups.</summary>
    public string? BackupMessage { get; init; }
}

public enum DrillStep
{
    /// <summary>The backups in the target are being checked.</summary>
    CheckingBackups,

    /// <summary>The disks of a VM are being cloned.</summary>
    Cloning,

    /// <summary>The clone of a VM boots.</summary>
    Booting,

    /// <summary>The clone of a claim is being checked.</summary>
    CheckingFilesystem,
}

public sealed record DrillResult
{
    /// <summary>NAMESPACE/vm/NAME or NAMESPACE/pvc/NAME.</summary>
    public string Workload { get; init; } = "";

    /// <summary>Time at which its last drill ended.</summary>
    public DateTimeOffset? Time { get; init; }

    /// <summary>Why that drill has failed, in CamelCase. It is absent if the drill has passed.</summary>
    public string? Reason { get; init; }

    /// <summary>The checks that the drill has made, or an explanation of the reason.</summary>
    public string Message { get; init; } = "";

    /// <summary>Time of the newest state that has passed a drill.</summary>
    public DateTimeOffset? ProvenTime { get; init; }

    /// <summary>Name of the Secret beside the Standby that holds the guest's screen and console from the end of that drill.</summary>
    public string? Screen { get; init; }
}
