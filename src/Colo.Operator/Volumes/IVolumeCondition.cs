using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Operator.Volumes;

/// <summary>
/// Lets a feature add one condition to the status of each volume. The feature queues a volume when the answer changes. If it throws, the
/// volume keeps its former condition and the reconcile continues.
/// </summary>
internal interface IVolumeCondition
{
    /// <summary>One of <see cref="ConditionType"/>.</summary>
    string Type { get; }

    /// <summary>Answers from memory, because a failover may wait for it.</summary>
    /// <param name="before">The published condition of this type.</param>
    /// <param name="status">The status that is about to be written.</param>
    /// <returns>Null adds no condition. It does not remove a published one.</returns>
    VolumeCondition? Of(ObjectKey volume, VolumeCondition? before, ReplicatedVolumeStatus status);
}
