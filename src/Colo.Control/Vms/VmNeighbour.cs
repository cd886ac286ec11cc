using Colo.Contracts;

namespace Colo.Control;

/// <summary>Another VM of the same namespace that should run.</summary>
/// <param name="Runs">Its record has a primary.</param>
/// <param name="IsUp">See <see cref="VmPlanner.IsUp"/>.</param>
public sealed record VmNeighbour(string Name, VmSpec Spec, bool Runs, bool IsUp)
{
    /// <param name="upToken">Returns the <see cref="VmOutcome.UpToken"/> of a VM's last reconcile.</param>
    public static IEnumerable<VmNeighbour> Of(
        ObjectMetadata own, IEnumerable<ProtectedVirtualMachine> all, Func<ProtectedVirtualMachine, long?> upToken) =>
        from vm in all
        where vm.Metadata.Namespace == own.Namespace && vm.Metadata.Name != own.Name
        where vm is { Spec.Running: true, Metadata.DeletionTimestamp: null }
        let primary = vm.Status?.Record.Primary
        where primary is not null || StandbyHold.Of(vm.Metadata) is null
        where primary is not null
            || vm.Status is not { Phase: VmPhase.Stopped, Reason: not (VmStatusReason.SiteShutDown or VmStatusReason.Standby) } status
            || status.ObservedGeneration != vm.Metadata.Generation
        select new VmNeighbour(vm.Metadata.Name, vm.Spec, primary is not null, primary is not null && upToken(vm) == primary.Token);
}

/// <summary>The site is shut down. No VM boots, and the guests have from <paramref name="StartTime"/> until they are powered off.</summary>
public sealed record SiteStop(DateTimeOffset StartTime, DateTimeOffset PowerOffTime)
{
    /// <summary>From then on it only waits for nodes, and stops no guest. An operator may see it late, or restored from a backup.</summary>
    public DateTimeOffset EndTime { get; init; } = DateTimeOffset.MaxValue;
}
