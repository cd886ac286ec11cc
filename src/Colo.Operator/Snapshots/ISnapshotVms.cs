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

    /// <summary>Takes the snapshots while the guest is frozen, as far as the policy demands.</summary>
    /// <returns>The guest's state, and why it was not frozen although it should have been.</returns>
    /// <exception cref="SnapshotException">The cut has failed, or the policy is Required and the freeze has.</exception>
    Task<(SnapshotConsistency State, string? Fault)> CutAsync(ObjectKey vm, FreezePolicy policy, Func<Task> cut, CancellationToken token);
}
