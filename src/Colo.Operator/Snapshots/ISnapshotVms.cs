using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Operator.Snapshots;

/// <summary>The VMs that spec.vm names. There is no such service if the operator runs none.</summary>
internal interface ISnapshotVms
{
    /// <summary>The encoded <see cref="VmDefinition"/>.</summary>
    /// <exception cref="SnapshotException">The VM does not exist, or has other disks than these volumes.</exception>
    string Describe(ObjectKey vm, IEnumerable<string> volumes);

    /// <inheritdoc cref="GuestFreeze.CutAsync"/>
    Task<(SnapshotConsistency State, string? Fault)> CutAsync(ObjectKey vm, FreezePolicy policy, Func<Task> cut, CancellationToken token);
}
