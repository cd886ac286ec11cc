using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Output;

/// <summary>How much attention a phase needs, the worst first. The terminal and the web page choose their colours by it.</summary>
internal enum Severity
{
    Bad,
    Warn,

    /// <summary>It can fail over, but has fewer copies than wanted.</summary>
    Reduced,

    /// <summary>It has no data to lose yet.</summary>
    New,
    Idle,

    /// <summary>It is as specified, but survives no loss of a node.</summary>
    SingleCopy,
    Good,
}

internal static class Severities
{
    /// <summary>A volume whose primary is silent stays Degraded until its heartbeat timeout, but serves no request.</summary>
    public static bool IsDown(ReplicatedVolumeStatus status) => status.Phase == VolumePhase.Faulted
        || (status is { Phase: VolumePhase.Degraded, Fill: null }
            && status.Conditions.Any(condition => condition is { Type: ConditionType.Ready, Status: "False" }));

    public static bool IsDown(VmStatus status) =>
        status.Reason is VmStatusReason.PrimarySilent or VmStatusReason.DiskStalled or VmStatusReason.BackOff;

    public static Severity Of(VolumePhase phase) => phase switch
    {
        VolumePhase.Faulted => Severity.Bad,
        VolumePhase.Pending or VolumePhase.Provisioning => Severity.New,
        VolumePhase.Deleting => Severity.Idle,
        VolumePhase.SingleCopy => Severity.SingleCopy,
        VolumePhase.Protected => Severity.Good,
        _ => Severity.Warn,
    };

    public static Severity Of(VmPhase phase) => phase switch
    {
        VmPhase.Pending => Severity.New,
        VmPhase.Stopped => Severity.Idle,
        VmPhase.Protected => Severity.Good,
        _ => Severity.Warn,
    };

    public static Severity Of(SnapshotPhase phase) => phase switch
    {
        SnapshotPhase.Unavailable => Severity.Bad,
        SnapshotPhase.Deleting => Severity.Idle,
        SnapshotPhase.Ready => Severity.Good,
        _ => Severity.Warn,
    };
}
