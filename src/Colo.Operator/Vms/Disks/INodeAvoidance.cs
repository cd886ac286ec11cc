using Colo.Contracts;
using Colo.Control;

namespace Colo.Operator.Vms.Disks;

/// <summary>Lets a feature steer the copies of a VM's disks. Each reconcile of a disk calls it, on any thread.</summary>
internal interface INodeAvoidance
{
    /// <summary>Listing a node that holds a copy moves that copy, so the answer must not flap.</summary>
    IEnumerable<AvoidedNode> AvoidedBy(ProtectedVirtualMachine vm);
}
