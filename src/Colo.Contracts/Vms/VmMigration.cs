using System.Text.Json.Serialization;

namespace Colo.Contracts;

public sealed record MigrationSpec
{
    internal static readonly TimeSpan TimePerGibibyte = TimeSpan.FromSeconds(150);

    /// <summary>Action of a drain or an evacuation if the VM cannot migrate.</summary>
    public MigrationFallback Fallback { get; init; } = MigrationFallback.Reboot;

    /// <summary>Maximum rate at which the memory is copied. A change applies at once.</summary>
    [Bounds(Min = "0", Zero = "no limit")]
    public long MaxBytesPerSecond { get; init; }

    /// <summary>Longest planned pause for the last part of the copy. The default is 300 ms. A change applies at once.</summary>
    [Bounds(Min = "10ms", Max = "10s")]
    public Duration? MaxPause { get; init; }

    /// <summary>Time after which a copy of the memory is given up. The default is 150 s for each started GiB.</summary>
    [Bounds(Min = "1s", Max = "24h")]
    public Duration? Timeout { get; init; }
}

public enum MigrationFallback
{
    /// <summary>The guest shuts down, and boots on the other node.</summary>
    Reboot,

    /// <summary>The drain waits, and the operator keeps trying.</summary>
    Block,
}

/// <summary>A move of the running guest to another node.</summary>
public sealed record VmMigration
{
    /// <summary>The node to which the VM moves.</summary>
    public required string Node { get; init; }

    /// <summary>Cause of the migration.</summary>
    public string Reason { get; init; } = "";

    /// <summary>Time at which the migration was decided.</summary>
    public DateTimeOffset StartTime { get; init; }

    /// <summary>The container image with the target's QEMU.</summary>
    public string Image { get; init; } = "";

    /// <summary>The instance that receives the memory. Absent once it has become the primary, or was dropped.</summary>
    public VmInstance? Target { get; init; }

    /// <summary>Time from the decision to the end.</summary>
    public Duration? Duration { get; init; }

    /// <summary>Average rate of the copy.</summary>
    public long? BytesPerSecond { get; init; }

    /// <summary>Time for which the guest stood still between the two nodes.</summary>
    public Duration? Pause { get; init; }

    /// <summary>The reason why the VM has not moved, or why the migration is being cancelled. Absent after a success.</summary>
    public string? Failure { get; init; }

    /// <summary>Continues a sentence that begins with "The VM has".</summary>
    public string DescribeResult() => Failure is not null
        ? $"not migrated to {Node}: {Failure}"
        : FormattableString.Invariant($"migrated to {Node} in {Duration?.Value.TotalSeconds:0.0} s, with a pause of ")
            + $"{(long?)Pause?.Value.TotalMilliseconds} ms, at {new ByteQuantity(BytesPerSecond ?? 0).ToDisplayString()}/s";
}

public sealed record VmMigrationProgress
{
    /// <summary>The memory that is copied, including that of devices.</summary>
    public long TotalBytes { get; init; }

    /// <summary>The memory that the target lacks. It rises again when the guest changes pages that were copied.</summary>
    public long RemainingBytes { get; init; }

    /// <summary>Rate of the copy.</summary>
    public long BytesPerSecond { get; init; }

    /// <summary>Rate at which the guest changes its memory.</summary>
    public long DirtyBytesPerSecond { get; init; }

    /// <summary>Share of its CPU time that the guest loses, so that the copy can catch up.</summary>
    public long ThrottlePercent { get; init; }

    [JsonIgnore]
    public double CopiedRatio => TotalBytes == 0 ? 0 : Math.Clamp(1 - ((double)RemainingBytes / TotalBytes), 0, 1);

    public string Describe() => $"{Display(RemainingBytes)} left, {Display(BytesPerSecond)}/s"
        + (ThrottlePercent > 0 ? $", the guest is throttled by {ThrottlePercent} %" : "");

    private static string Display(long bytes) => new ByteQuantity(bytes).ToDisplayString();
}
