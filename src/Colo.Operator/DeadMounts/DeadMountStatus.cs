using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Options;
using Colo.Operator.Volumes;
using Prometheus;

namespace Colo.Operator.DeadMounts;

/// <summary>One pod with a dead mount, and what happens to it.</summary>
internal sealed record DeadMountFinding(string Reason, string Message);

/// <summary>Shows the dead mounts as a condition of their volumes and as a metric.</summary>
internal sealed class DeadMountStatus(WorkQueue queue, CollectorRegistry registry, OperatorOptions options) : IVolumeCondition
{
    private static readonly VolumeCondition None =
        new() { Type = ConditionType.MountDead, Status = "False", Reason = MountDeadReason.NoneReported };

    private readonly Gauge pods = Prometheus.Metrics.WithCustomRegistry(registry).CreateGauge(
        "colo_volume_dead_mounts", "pods whose device or filesystem of the volume has failed for good", "namespace", "volume");

    /// <summary>Only the conditions that are True. Null until <see cref="Inherit"/>.</summary>
    private volatile ConcurrentDictionary<ObjectKey, VolumeCondition>? conditions = options.Csi ? null : new();

    /// <summary>The volumes whose condition is True.</summary>
    public IEnumerable<ObjectKey> Volumes => conditions?.Keys ?? [];

    public string Type => ConditionType.MountDead;

    public VolumeCondition Of(ObjectKey volume, VolumeCondition? before, ReplicatedVolumeStatus status) =>
        (conditions is { } known ? known.GetValueOrDefault(volume) : before) ?? None;

    /// <summary>A new leader keeps each condition of its predecessor until it has examined that volume.</summary>
    public void Inherit(IEnumerable<Resource<ReplicatedVolume>> volumes) => conditions ??= new(
        from volume in volumes
        let dead = volume.Value.Status?.Conditions.FirstOrDefault(c => c is { Type: ConditionType.MountDead, Status: "True" })
        where dead is not null
        select KeyValuePair.Create(volume.Key, dead));

    public void Publish(ObjectKey volume, IReadOnlyList<DeadMountFinding> findings)
    {
        ConcurrentDictionary<ObjectKey, VolumeCondition> known = conditions!;
        VolumeCondition? before = known.GetValueOrDefault(volume);
        if (findings is [var first, ..])
        {
            string others = findings.Count > 1 ? $". The claim's Events name all {findings.Count} pods" : "";
            known[volume] = None with { Status = "True", Reason = first.Reason, Message = first.Message + others };
            pods.WithLabels(volume.Namespace, volume.Name).Set(findings.Count);
        }
        else
        {
            known.TryRemove(volume, out _);
            pods.RemoveLabelled(volume.Namespace, volume.Name);
        }

        if (known.GetValueOrDefault(volume) != before)
        {
            queue.Add(volume);
        }
    }
}
