using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes;

namespace Colo.Operator.Snapshots;

/// <summary>Answers the questions of a volume's own reconcile about its snapshots.</summary>
internal sealed class SnapshotGuard : IVolumeInput, IVolumeCondition
{
    private readonly SnapshotWatch watch;
    private readonly ClusterWatch cluster;

    public SnapshotGuard(SnapshotWatch watch, ClusterWatch cluster, WorkQueue volumes)
    {
        (this.watch, this.cluster) = (watch, cluster);
        watch.Changed += change =>
        {
            if ((change.New ?? change.Old)!.KeyOfVolume() is { } volume && EffectOf(change.Old) != EffectOf(change.New))
            {
                volumes.Add(volume);
            }
        };
    }

    public string Type => ConditionType.SnapshotsProtected;

    public ReconcileRequest AddObserved(ReconcileRequest request, VolumeSession session, VolumeObservation seen) =>
        request with
        {
            Use = request.Use with { Snapshots = AwaitedByDeletion(session.Volume, seen) },
            RevertAwaits = AwaitedByRevert(session.Volume.Key, seen.Record),
        };

    /// <summary>A volume that never had a snapshot gets no condition.</summary>
    public VolumeCondition? Of(ObjectKey volume, VolumeCondition? before, ReplicatedVolumeStatus status)
    {
        IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> snapshots = watch.OfVolume(volume);
        if (!watch.IsInstalled || (before is null && snapshots.Count == 0))
        {
            return before;
        }

        string[] lacking = [.. snapshots.Where(snapshot => snapshot.Value.Status.LacksCopy()).Select(snapshot => snapshot.Key.Name)];
        string[] partial = [.. snapshots.Where(HasTwoOfThree).Select(snapshot => snapshot.Key.Name)];
        return new()
        {
            Type = Type,
            Status = lacking.Length == 0 ? "True" : "False",
            Reason = lacking.Length > 0 ? SnapshotReason.CopyMissing
                : partial.Length > 0 ? SnapshotReason.OnTwoOfThreeNodes
                : SnapshotReason.Complete,
            Message = lacking.Length > 0 ? $"snapshots lack a copy: {StoredSnapshots.Listed(lacking)}"
                : partial.Length > 0 ? $"snapshots have two of three copies: {StoredSnapshots.Listed(partial)}"
                : "no snapshot lacks a copy",
        };
    }

    /// <summary>Completes the sentence "The deletion waits until", or returns null if no snapshot needs the volume's copies.</summary>
    private string? AwaitedByDeletion(Resource<ReplicatedVolume> volume, VolumeObservation seen)
    {
        if (!volume.IsBeingDeleted || volume.Value.Status is { Phase: VolumePhase.Deleting })
        {
            return null;
        }

        bool hasLayers = seen.Agents.Values.Any(agent => agent.Volume?.Snapshots > 0);
        if (!watch.IsInstalled)
        {
            return hasLayers
                ? $"the operator can list the objects of its snapshots. Install the CRD of {ReplicatedVolumeSnapshot.KindName}"
                : null;
        }

        string[] names = [.. watch.OfVolume(volume.Key).Where(NeedsVolume).Select(snapshot => snapshot.Key.Name)];
        return names.Length > 0 ? $"its snapshots are deleted: {StoredSnapshots.Listed(names)}"
            : hasLayers && watch.MayLackSnapshotsOf(volume)
            ? "the operator can read all snapshots of its namespace. Shrink or delete those that the operator's log names"
            : null;
    }

    /// <summary>A volume that is gone, or whose copies are being deleted, holds up no other.</summary>
    private string? AwaitedByRevert(ObjectKey volume, VolumeRecord? record)
    {
        if (record is not { AwaitsRevert: true, Fill: { } fill })
        {
            return null;
        }

        IEnumerable<RevertPlan> plans =
            from own in watch.OfVolume(volume)
            where own.RecordedId() == fill.Revert && own.Value.Spec.Group is not null
            from member in watch.OfGroup(new(volume.Namespace, own.Value.Spec.Group!))
            let plan = RevertPlan.Of(member)
            where plan?.Rounds.GetValueOrDefault(volume.Name) >= fill.Round
            select plan;
        return !watch.IsInstalled ? "The operator cannot list snapshots."
            : plans.Select(plan => GroupRevert.Awaited([.. MembersOf(plan)])).FirstOrDefault(awaited => awaited is not null);

        IEnumerable<RevertMember> MembersOf(RevertPlan plan) =>
            from round in plan.Rounds
            let found = cluster.Volume(new(volume.Namespace, round.Key))
            where found is { Value.Status: not { Phase: VolumePhase.Deleting } }
            select new RevertMember(round.Key, round.Value, round.Key == volume.Name ? fill : found.Value.Status?.RecordFill);
    }

    /// <summary>A snapshot needs its volume until it is known to be on none of its nodes, also if it is not taken yet.</summary>
    private static bool NeedsVolume(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        !snapshot.IsBeingRemoved() && !snapshot.IsReleased() && (snapshot.Value.Spec.KeepLocal || !snapshot.HasCompleteBackup())
        && snapshot.Value.Status.Protection()?.Reason is not (SnapshotReason.NotOnNodes or SnapshotReason.OnlyInBackup);

    private static bool HasTwoOfThree(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.Value.Status.Protection()?.Reason == SnapshotReason.OnTwoOfThreeNodes;

    private static (bool NeedsVolume, bool LacksCopy, bool HasTwoOfThree) EffectOf(Resource<ReplicatedVolumeSnapshot>? snapshot) =>
        snapshot is null ? default : (NeedsVolume(snapshot), snapshot.Value.Status.LacksCopy(), HasTwoOfThree(snapshot));
}
