using Colo.Kubernetes;

namespace Colo.Operator.Volumes;

/// <summary>Keeps a workload from starting here while it may run in another cluster.</summary>
internal interface ISiteHolds
{
    /// <summary>Why no VM or pod may start to use the volume, or null. It answers from memory.</summary>
    string? HoldOf(ObjectKey volume);
}
