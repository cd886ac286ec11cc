namespace Colo.Contracts;

/// <summary>
/// Makes this cluster follow the backups of another cluster's VMs and claims, so that it can take them over. It counts only in the
/// operator's namespace. Its deletion keeps the volumes.
/// </summary>
public sealed record Standby
{
    public const string KindName = "Standby";
    public const string Plural = "standbys";

    /// <summary>API group and version of the object.</summary>
    public string ApiVersion { get; init; } = ReplicatedVolume.GroupVersion;

    /// <summary>Kind of the object.</summary>
    public string Kind { get; init; } = KindName;

    public required ObjectMetadata Metadata { get; init; }

    /// <summary>Desired state of the standby.</summary>
    public required StandbySpec Spec { get; init; }

    /// <summary>Current state of the standby. The operator writes it.</summary>
    public StandbyStatus? Status { get; init; }
}

public sealed record StandbySpec
{
    private const int MaxMappings = 64, MaxNameLength = 253;

    /// <summary>Name of the chart's backup target into which the other cluster uploads.</summary>
    [Text(40, Pattern = VolumeRules.NamePattern, Allowed = "the name of a backup target")]
    public required string Target { get; init; }

    /// <summary>The namespaces whose VMs and claims are followed. They must exist here. If the list is empty, all are followed.</summary>
    [Items(Max = 256)]
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = "the name of a namespace")]
    public IReadOnlyList<string> Namespaces { get; init; } = [];

    /// <summary>Selects VMs and claims by the labels in their newest backup. If it is empty, all are selected.</summary>
    public ClaimSelector Selector { get; init; } = new();

    /// <summary>VMs and claims that are left out, such as deleted ones that still have backups.</summary>
    [Items(Max = 256)]
    [Text(321, Pattern = "^[a-z0-9][-a-z0-9]*/(vm|pvc)/[a-z0-9][-a-z0-9.]*$", Allowed = "NAMESPACE/vm/NAME or NAMESPACE/pvc/NAME")]
    public IReadOnlyList<string> Exclude { get; init; } = [];

    /// <summary>Maps a bridge of the other cluster to one of this cluster. Other bridges keep their names.</summary>
    [Map(MaxMappings, maxValueLength: 15)]
    public IReadOnlyDictionary<string, string>? Bridges { get; init; }

    /// <summary>Maps the names of NetworkAttachmentDefinitions in the same way.</summary>
    [Map(MaxMappings, maxValueLength: 63)]
    public IReadOnlyDictionary<string, string>? NetworkAttachmentDefinitions { get; init; }

    /// <summary>Maps the names of the Secrets for cloud-init in the same way. A backup holds no Secret.</summary>
    [Map(MaxMappings, MaxNameLength)]
    public IReadOnlyDictionary<string, string>? Secrets { get; init; }

    /// <summary>Maps the StorageClasses of claims in the same way. An existing volume keeps its settings.</summary>
    [Map(MaxMappings, MaxNameLength)]
    public IReadOnlyDictionary<string, string>? StorageClasses { get; init; }

    /// <summary>Maps the storage pools of the disks of VMs in the same way. An existing volume keeps its pool.</summary>
    [Map(MaxMappings, maxValueLength: 63)]
    public IReadOnlyDictionary<string, string>? StoragePools { get; init; }

    /// <summary>If the state of a VM or claim is older than this, the condition Ready is False and an alert fires.</summary>
    [Bounds(Min = "1m")]
    public Duration MaxAge { get; init; } = new(TimeSpan.FromHours(26));

    /// <summary>A drill proves that each VM boots, and that each claim has a sound filesystem. It uses clones.</summary>
    public DrillSpec Drill { get; init; } = new();
}
