using Colo.Contracts;

namespace Colo.Control;

/// <summary>Ordered from worst to best.</summary>
public enum LossOutcome
{
    /// <summary>It waits for the node or for a user.</summary>
    Stops,

    /// <summary>A VM boots on its other node.</summary>
    Reboots,

    /// <summary>A volume fails over, and discards the writes since its last checkpoint.</summary>
    RollsBack,

    FailsOver,

    /// <summary>It runs elsewhere, and only loses a copy.</summary>
    Continues,
}

/// <param name="Detail">The reason if it stops. Otherwise the node on which it continues.</param>
public sealed record VolumeLoss(ReplicatedVolume Volume, LossOutcome Outcome, string Detail)
{
    /// <summary>A pod that uses the volume dies with the node.</summary>
    public bool LosesPod { get; init; }

    /// <summary>The node that gets the lost copy after spec.failover.replaceAfter, or null.</summary>
    public string? RebuiltOn { get; init; }

    /// <summary>Why no node can get that copy. Null if one can, or if no rebuild is due.</summary>
    public string? NoRebuild { get; init; }
}

/// <param name="Detail">The reason if it stops. Otherwise the node on which it continues.</param>
public sealed record VmLoss(ProtectedVirtualMachine Vm, LossOutcome Outcome, string Detail);

/// <summary>What would happen if a node died now. It lists only the volumes with a copy or pod there, and the VMs on those.</summary>
/// <param name="ControlPlaneStops">The cause, or null if it is not known to stop.</param>
public sealed record NodeLoss(string Node, string? ControlPlaneStops, IReadOnlyList<VolumeLoss> Volumes, IReadOnlyList<VmLoss> Vms);
