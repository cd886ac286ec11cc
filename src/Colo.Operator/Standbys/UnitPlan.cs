using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Operator.Standbys;

/// <summary>The state to report, and the next step.</summary>
internal sealed record UnitPlan(WorkloadPhase Phase, string Message)
{
    /// <summary>Set if it needs attention.</summary>
    public string? Reason { get; init; }

    public UnitStep? Step { get; init; }

    /// <summary>Snapshots of the standby that are deleted first.</summary>
    public IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> Obsolete { get; init; } = [];

    /// <summary>The running request has nothing more to do for it.</summary>
    public bool IsDone { get; init; }
}

/// <summary>Each step can be repeated.</summary>
internal abstract record UnitStep
{
    /// <summary>Creates the VM and the volumes that are missing, and grows those that are too small.</summary>
    public sealed record Create(BackupSet Set) : UnitStep;

    /// <summary>Gives the VM the definition of this set.</summary>
    public sealed record Define(BackupSet Set) : UnitStep;

    /// <summary>Creates those that are missing.</summary>
    public sealed record Take(IReadOnlyList<ReplicatedVolumeSnapshot> Snapshots) : UnitStep;

    /// <param name="Rounds">Each disk begins a round from the snapshot with this ID.</param>
    public sealed record Apply(BackupSet Set, IReadOnlyList<(Disk Disk, StoredBackup Backup, string StartId)> Rounds) : UnitStep;

    /// <summary>Labels the VM and the volumes, so that they stop being used.</summary>
    public sealed record Hold : UnitStep;

    /// <summary>Removes their spec.backupTarget. They stay on the nodes.</summary>
    public sealed record CancelUploads(IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> Snapshots) : UnitStep;

    /// <summary>Binds the claims, and lets VMs and pods use the volumes.</summary>
    public sealed record Release(IReadOnlyList<Disk> Disks, Promotion Promotion) : UnitStep;

    public sealed record StartVm : UnitStep;
}

/// <summary>The inputs of a unit's plan, apart from the unit.</summary>
internal sealed record UnitContext(Standby Standby)
{
    /// <summary>The running request, if it includes the unit.</summary>
    public StandbyRequest? Request { get; init; }

    public Promotion Promotion { get; init; } = Promotion.None;

    /// <summary>Null if the target has been listed since the last step of the request. Otherwise why not.</summary>
    public string? AwaitedListing { get; init; }

    /// <summary>The name of a VM that must start or stop first, or null.</summary>
    public string? AwaitedVm { get; init; }
}
