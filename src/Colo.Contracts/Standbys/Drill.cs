namespace Colo.Contracts;

public sealed record DrillSpec
{
    /// <summary>When the drill runs, like `cron` of a SnapshotSchedule.</summary>
    [Text(100, MinLength = 1)]
    public string Cron { get; init; } = "0 3 * * *";
}

public sealed record DrillStatus
{
    /// <summary>Due time of the next drill.</summary>
    public DateTimeOffset? NextTime { get; init; }

    /// <summary>One entry for each VM and claim that has had a drill.</summary>
    public IReadOnlyList<DrillResult> Results { get; init; } = [];
}

public sealed record DrillResult
{
    /// <summary>NAMESPACE/vm/NAME or NAMESPACE/pvc/NAME.</summary>
    public string Workload { get; init; } = "";

    /// <summary>Time at which its last drill ended.</summary>
    public DateTimeOffset? Time { get; init; }

    /// <summary>Why that drill has failed, in CamelCase. It is absent if the drill has passed.</summary>
    public string? Reason { get; init; }

    /// <summary>What that drill has checked, or an explanation of the reason.</summary>
    public string Message { get; init; } = "";

    /// <summary>Time of the newest state that has passed a drill.</summary>
    public DateTimeOffset? ProvenTime { get; init; }
}
