using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Snapshots;

namespace Colo.Operator.Standbys;

// The rules of a promotion and of a demotion.
internal sealed partial class UnitPlanner
{
    /// <summary>Its demotion has not replaced any content yet, or its promotion has begun to release it.</summary>
    private bool KeepsContent => unit.Present.Any(disk => unit.IsCurrent(disk) && !disk.IsHeld)
        || (unit.Present.Any() && unit.Present.All(disk => disk.Volume!.HasOwnContent()));

    /// <summary>Why a promotion could not start it, or null.</summary>
    public string? ObstacleToPromotion(StandbyRequest request) =>
        (unit.Conflict ?? unit.Lack)?.Message
        ?? (KeepsContent ? null
            : unit.Applied is null ? "this cluster has no complete state of it yet"
            : unit.IsVm && unit.Vm is null ? "its VM is missing, and is being created again"
            : request.AsIs && unit.Workloads.Except(unit.Applied.Workloads).Select(key => $"{key}").FirstOrDefault() is { } joined
                ? $"{joined} has no state of this group yet. Wait for it, or add it to spec.exclude"
            : unit.Doubt is { } doubt && request is { AsIs: false, IsForced: false } ? $"{doubt}. To use the applied state, add --as-is"
            : null);

    /// <summary>The term of the state that a promotion would continue. It takes the next one.</summary>
    public long TermOfContent() => unit.Present.Select(disk => disk.Volume!.Promotion().Term)
        .Concat(KeepsContent ? [] : unit.Sets.Take(1).Append(unit.Applied).Select(set => set?.Term ?? 0)).DefaultIfEmpty().Max();

    private UnitPlan Promote()
    {
        if (KeepsContent)
        {
            return Release([.. unit.Present.Where(disk => unit.Vm is null ? ContinuesRelease(disk) : unit.IsDiskOfVm(disk))]);
        }

        bool isAsIs = context.Request!.AsIs || (context.Request.IsForced && context.AwaitedListing is not null);
        if (!isAsIs && (context.AwaitedListing ?? (context.Request.IsForced ? null : unit.Doubt)) is { } awaited)
        {
            return new(Phase, $"it waits for the newest backups. {awaited}. If that lasts, --as-is promotes the applied state");
        }

        // The former site has stopped in the belief that nothing is lost, so only a user may settle for less.
        if (!isAsIs && unit.Sets[0] is { IsHandedOver: true } last && last.IsNewerThan(unit.Applied) && FailureOf(last) is { } failure
            && IsLasting(failure))
        {
            return Follow(Wanted()) with
            {
                Reason = failure.Reason,
                Message = $"the backup of its demotion cannot be applied ({failure.Reason}). Repair it in the other cluster, "
                    + $"or promote with --as-is to lose the writes since {unit.Applied?.Time:u}",
            };
        }

        BackupSet? defined = Current is { } current && IsDefined(current) ? current : null;
        BackupSet? wanted = isAsIs ? defined ?? unit.Applied : Newer().FirstOrDefault() ?? unit.Applied;
        if (wanted is not null && wanted.Id == defined?.Id && (isAsIs || (wanted.Id == unit.Applied?.Id && !NeedsDefinition(wanted))))
        {
            return Release([.. wanted.Members.Select(unit.DiskOf)]);
        }

        UnitPlan plan = Follow(wanted);
        return plan.Reason is null || isAsIs
            ? plan : plan with { Message = $"{plan.Message}. To use the applied state, promote with --as-is" };
    }

    /// <summary>A claim that has just joined the group may have a later state than those that were released.</summary>
    private bool ContinuesRelease(Disk disk) => disk.Volume!.HasOwnContent() || (disk.Content is not null
        && unit.Present.Any(released => !released.IsHeld && TimeOf(released) == TimeOf(disk)));

    private static long? TimeOf(Disk disk) => StandbyMarks.StateOf(disk.Volume!)?.Snapshot.TimeUnixMilliseconds;

    /// <summary>The VM comes last, so it finds all its disks.</summary>
    private UnitPlan Release(Disk[] disks)
    {
        UnitPlan plan = new(Phase, "it is being promoted");

        // They would be taken after the workload has started.
        if (unit.Present.SelectMany(disk => disk.Own.Append(disk.IsHeld ? disk.Find(disk.SavedName) : null))
            .OfType<Resource<ReplicatedVolumeSnapshot>>().Where(snapshot => snapshot.AwaitsCut()).ToArray() is [_, ..] untaken)
        {
            return plan with { Obsolete = untaken };
        }

        // They have the content that the demotion has replaced. With the new term, their backups would count as the newest state.
        if (disks.Where(disk => !disk.Volume!.HasOwnContent()).SelectMany(disk => disk.Snapshots)
            .Where(snapshot => snapshot.Value.Spec is { BackupTarget: not null, Backup: null }
                && snapshot.Value.Status?.Backup?.Reference is null).ToArray() is [_, ..] outdated)
        {
            return plan with { Step = new UnitStep.CancelUploads(outdated) };
        }

        return disks.Where(disk => disk.IsHeld || disk.Volume!.Promotion() != context.Promotion).ToArray() is [_, ..] held
            ? plan with { Step = new UnitStep.Release(held, context.Promotion) }
            : unit is { IsVm: false } && unit.Disks.FirstOrDefault(disk => disk.IsHeld) is { } left ? Blocked(new(
                StandbyReason.PartlyHeld,
                $"the claim {left.Name} has no state from the time of the others, which are promoted. To promote it as it is, add them to "
                    + "spec.exclude, and promote again"))
            : unit.Vm?.Holder() is null ? new(WorkloadPhase.Active, "it belongs to this cluster") { IsDone = true }
            : context.AwaitedVm is { } earlier ? plan with { Message = $"it waits for the VM {earlier} (spec.startOrder)" }
            : plan with { Step = new UnitStep.StartVm() };
    }

    private UnitPlan Hold() => context.AwaitedVm is { } later
        ? new(WorkloadPhase.HandingOver, $"it waits for the VM {later} to stop (spec.startOrder)")
        : new(WorkloadPhase.HandingOver, "it is being stopped") { Step = new UnitStep.Hold() };

    /// <summary>Saves the own content of a demoted unit. If no other cluster has taken over, that is also its last backup.</summary>
    /// <returns>Null if that is done.</returns>
    private UnitPlan? Save()
    {
        Disk[] own = [.. unit.Present.Where(disk => disk.IsHeld && disk.Volume!.HasOwnContent())];
        Disk[] unsaved = [.. own.Where(disk => disk.Find(disk.SavedName)?.RecordedId() is null)];
        if (unsaved.Select(UserOf).FirstOrDefault(user => user is not null) is { } user)
        {
            return new(WorkloadPhase.HandingOver, user);
        }

        // Once a round has begun on the group, only a deleted snapshot is taken again.
        Disk[] demoted = [.. unit.Present.Where(disk => unit.IsVm ? unit.IsDiskOfVm(disk) : disk.Volume!.DemotionRound() is not null)];
        Disk[] group = demoted.All(own.Contains) ? demoted : [];
        bool uploads = !unit.IsSuperseded;
        if (group.Any(disk => disk.Find(disk.SavedName) is not { } saved || saved.AwaitsCut()
            || (uploads && saved.Value.Spec.BackupTarget is not null && !saved.HasCompleteBackup())))
        {
            UnitPlan plan = Take(
                WorkloadPhase.HandingOver, [.. group.Select(disk => (disk, disk.SavedName))], (disk, one) => Saved(disk, one, uploads));
            return plan.Reason is null ? plan with { Message = $"its last state is being {(uploads ? "uploaded" : "saved")}" } : plan;
        }

        return unsaved is [var detached, ..] ? SaveAlone(detached) : null;

        UnitPlan SaveAlone(Disk disk) => Take(
            WorkloadPhase.HandingOver, [(disk, disk.SavedName)], (_, one) =>
                Saved(disk, one with { Spec = one.Spec with { Vm = null } }, uploads: false));
    }

    /// <summary>The statuses show that the reconciles have seen the label. An earlier one could still admit a user.</summary>
    private string? UserOf(Disk disk) =>
        unit.Vm is { Value.Status: not { Phase: VmPhase.Stopped, Reason: VmStatusReason.Standby } } ? "it waits for the guest to shut down"
        : disk.Volume!.Value.Status is { Consumers: [var consumer, ..] }
            ? $"a pod on {consumer.Node} uses the claim {disk.Name}. Stop it, for example with `kubectl scale --replicas=0`"
        : disk.Volume.Value.Status?.Conditions.Any(c => c is { Type: ConditionType.Superseded, Reason: ConditionReason.Standby }) != true
            ? "it is being stopped"
        : null;

    private ReplicatedVolumeSnapshot Saved(Disk disk, ReplicatedVolumeSnapshot snapshot, bool uploads)
    {
        Dictionary<string, string> annotations = new(StringComparer.Ordinal) { [StandbyMarks.HandOverAnnotation] = "true" };
        if (disk.Volume!.Metadata.Annotation(DriverMarks.ClaimAnnotation) is { } claim)
        {
            annotations[DriverMarks.ClaimAnnotation] = claim;
        }

        return snapshot with
        {
            Metadata = snapshot.Metadata with { Annotations = annotations },
            Spec = snapshot.Spec with { BackupTarget = uploads ? context.Standby.Spec.Target : null },
        };
    }
}
