using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;

namespace Colo.Operator.Snapshots;

/// <summary>Answers the questions of a volume's own reconcile about its snapshots.</summary>
internal sealed class SnapshotGuard
{
    private readonly SnapshotWatch watch;

    public SnapshotGuard(SnapshotWatch watch, WorkQueue volumes)
    {
        this.watch = watch;
        watch.Changed += change =>
        {
            if ((change.New ?? change.Old)!.KeyOfVolume() is { } volume && EffectOf(change.Old) != EffectOf(change.New))
            {
                volumes.Add(volume);
            }
        };
    }

    /// <summary>Completes the sentence "The deletion waits until", or returns null if no snapshot needs the volume's copies.</summary>
    public string? AwaitedByDeletion(Resource<ReplicatedVolume> volume, VolumeObservation seen)
    {
        if (!volume.IsBeingDeleted || volume.Value.Status is { Phase: VolumePhase.Deleting })
        {
            return null;
        }

        if (!watch.IsInstalled)
        {
            return seen.Agents.Values.Any(agent => agent.Volume?.Snapshots > 0)
                ? $"the operator can list the objects of its snapshots. Install the CRD of {ReplicatedVolumeSnapshot.KindName}"
                : null;
        }

        string[] names = [.. watch.OfVolume(volume.Key).Where(NeedsVolume).Select(snapshot => snapshot.Key.Name)];
        return names.Length == 0 ? null : $"its snapshots are deleted: {SnapshotObjects.Listed(names)}";
    }

    /// <summary>A volume that never had a snapshot gets no condition.</summary>
    public ReplicatedVolumeStatus WithCondition(ObjectKey volume, ReplicatedVolumeStatus before, ReplicatedVolumeStatus now)
    {
        VolumeCondition? condition = before.Conditions.FirstOrDefault(c => c.Type == ConditionType.SnapshotsProtected);
        IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> snapshots = watch.OfVolume(volume);
        if (watch.IsInstalled && (condition is not null || snapshots.Count > 0))
        {
            string[] lacking = [.. snapshots.Where(snapshot => snapshot.Value.Status.LacksCopy()).Select(snapshot => snapshot.Key.Name)];
            condition = new()
            {
                Type = ConditionType.SnapshotsProtected,
                Status = lacking.Length == 0 ? "True" : "False",
                Reason = lacking.Length == 0 ? SnapshotReason.Complete : SnapshotReason.CopyMissing,
                Message = lacking.Length == 0 ? "no snapshot lacks a copy" : $"snapshots lack a copy: {SnapshotObjects.Listed(lacking)}",
            };
        }

        return condition is null
            ? now
            : now with { Conditions = [.. now.Conditions.Where(c => c.Type != ConditionType.SnapshotsProtected), condition] };
    }

    /// <summary>A snapshot needs its volume until it is known to be on none of its nodes, also if it is not taken yet.</summary>
    private static bool NeedsVolume(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        !snapshot.IsBeingRemoved() && !snapshot.IsReleased() && (snapshot.Value.Spec.KeepLocal || !snapshot.HasCompleteBackup())
        && snapshot.Value.Status.Protection()?.Reason is not (SnapshotReason.NotOnNodes or SnapshotReason.OnlyInBackup);

    private static (bool NeedsVolume, bool LacksCopy) EffectOf(Resource<ReplicatedVolumeSnapshot>? snapshot) =>
        snapshot is null ? default : (NeedsVolume(snapshot), snapshot.Value.Status.LacksCopy());
}
