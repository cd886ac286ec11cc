using System.Text.Json.Serialization;

namespace Colo.Contracts;

public sealed record StandbyStatus
{
    /// <summary>The metadata.generation on which this status is based.</summary>
    public long? ObservedGeneration { get; init; }

    /// <summary>One entry for each selected VM and claim.</summary>
    public IReadOnlyList<StandbyWorkload> Workloads { get; init; } = [];

    /// <summary>Time of the oldest state that a promotion would use.</summary>
    public DateTimeOffset? OldestTime { get; init; }

    /// <summary>Answer to the last annotation colo.dev/standby-request.</summary>
    public StandbyAnswer? Request { get; init; }

    /// <summary>Results of the drills.</summary>
    public DrillStatus? Drill { get; init; }

    /// <summary>The condition Ready. It is True if the target answers, and all that is followed is recent and can be promoted.</summary>
    public IReadOnlyList<VolumeCondition> Conditions { get; init; } = [];
}

public sealed record StandbyWorkload
{
    /// <summary>Namespace of the VM or claim.</summary>
    public string Namespace { get; init; } = "";

    /// <summary>The type of the workload: a VM or a claim.</summary>
    public WorkloadKind Kind { get; init; }

    /// <summary>Name of the VM or claim.</summary>
    public string Name { get; init; } = "";

    /// <summary>Summary of the state.</summary>
    public WorkloadPhase Phase { get; init; }

    /// <summary>The cause of a problem, in CamelCase. It is absent if there is none.</summary>
    public string? Reason { get; init; }

    /// <summary>Explanation of the reason, or else of the phase.</summary>
    public string Message { get; init; } = "";

    /// <summary>Time of the newest state that this cluster holds completely. A promotion loses at most the writes after it.</summary>
    public DateTimeOffset? AppliedTime { get; init; }

    /// <summary>Time of the state with which it was promoted, while it belongs to this cluster.</summary>
    public DateTimeOffset? PromotedTime { get; init; }

    /// <summary>Time of its newest complete backup in the target.</summary>
    public DateTimeOffset? BackupTime { get; init; }

    /// <summary>True if the other cluster has stopped it for good before the applied backup, so that a promotion loses nothing.</summary>
    public bool? HandedOver { get; init; }

    /// <summary>The ReplicatedVolumeSnapshots of the applied state. Those of a claim are in the operator's namespace.</summary>
    public IReadOnlyList<string> Snapshots { get; init; } = [];

    /// <summary>As in spec.exclude.</summary>
    [JsonIgnore]
    public string Id => IdOf(Namespace, Kind, Name);

    /// <summary>False if this cluster holds its own data of it, so that there is nothing to promote.</summary>
    [JsonIgnore]
    public bool IsFollowed => Phase is WorkloadPhase.Copying or WorkloadPhase.Following or WorkloadPhase.Blocked;

    public static string IdOf(string space, WorkloadKind kind, string name) => $"{space}/{(kind == WorkloadKind.Vm ? "vm" : "pvc")}/{name}";
}

public enum WorkloadKind
{
    /// <summary>A ProtectedVirtualMachine.</summary>
    Vm,

    /// <summary>A PersistentVolumeClaim.</summary>
    Claim,
}

public enum WorkloadPhase
{
    /// <summary>This cluster holds no complete state of it yet.</summary>
    Copying,

    /// <summary>This cluster holds a complete state, and applies each newer backup.</summary>
    Following,

    /// <summary>It cannot be promoted until you act. The message says how.</summary>
    Blocked,

    /// <summary>It belongs to this cluster, which uploads its backups.</summary>
    Active,

    /// <summary>It ran here until another cluster took it over. This cluster keeps its own data until you demote it.</summary>
    Superseded,

    /// <summary>It is being stopped, and its last state is being saved.</summary>
    HandingOver,
}

public sealed record StandbyAnswer
{
    /// <summary>Value of the annotation.</summary>
    public string Request { get; init; } = "";

    /// <summary>How far the request is.</summary>
    public StandbyStep Step { get; init; }

    /// <summary>While it runs, the VMs and claims that it changes. For a promotion, each has its TERM-SITE.</summary>
    public IReadOnlyDictionary<string, string>? Workloads { get; init; }

    /// <summary>Describes its progress, its refusal or its result.</summary>
    public string Message { get; init; } = "";
}

public enum StandbyStep
{
    /// <summary>The request is being checked against the target.</summary>
    Checking,

    /// <summary>The checks have passed, and the target has the notes of a promotion. The workloads are being changed.</summary>
    Running,

    /// <summary>It is complete.</summary>
    Done,

    /// <summary>Nothing was changed.</summary>
    Refused,
}
