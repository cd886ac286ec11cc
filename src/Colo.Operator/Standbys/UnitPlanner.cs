using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Snapshots;

namespace Colo.Operator.Standbys;

/// <summary>Decides the next step for one VM or group of claims. A pure function, so the operator may die between any two steps.</summary>
/// <remarks>
/// A set is applied in three stages: a round on each disk, the definition of the VM, and the snapshots. No round begins while the disks
/// have a set whose snapshots are not taken. So a snapshot always has the content that its annotation names.
/// </remarks>
internal sealed partial class UnitPlanner(Unit unit, UnitContext context)
{
    private const string AwaitsGroup =
        "it is ready to be promoted with its group. Its newer backups count when each claim of that group has one, or is excluded";

    private WorkloadPhase Phase => unit.Applied is null ? WorkloadPhase.Copying : WorkloadPhase.Following;

    /// <summary>The set whose content all its disks have now.</summary>
    private BackupSet? Current => unit.Sets.Append(unit.Applied).FirstOrDefault(
        set => set?.Members.All(member => unit.DiskOf(member).Content == member.Reference) == true);

    /// <summary>A lasting failure rules a backup out. After any other one it is tried again.</summary>
    public static bool IsLasting(BackupFailure? failure) =>
        failure?.Reason is "DamagedRepository" or "MixedRepository" or "NoSuchBackup" or "OtherNamespace" or UnreadableBlocks.Reason;

    public UnitPlan Plan()
    {
        if (unit.Conflict is { } conflict)
        {
            return Blocked(conflict);
        }

        UnitPlan plan = context.Request is { Promotes: true } ? Promote()
            : context.Request is not null && unit.HasFreePart ? Hold()
            : !unit.HasHeldPart && unit.Present.Any() ? Own()
            : unit.HasFreePart ? Blocked(new(
                StandbyReason.PartlyHeld,
                $"only some of its objects have the label {StandbyHold.Label}. Repeat the promotion or the demotion"))
            : Save() ?? Follow(Wanted()) with { IsDone = true };
        return unit.Lack is { } lack && plan.Phase is WorkloadPhase.Copying or WorkloadPhase.Following
            ? plan with { Phase = WorkloadPhase.Blocked, Reason = lack.Reason, Message = lack.Message }
            : plan;
    }

    private static UnitPlan Blocked(Finding finding) => new(WorkloadPhase.Blocked, finding.Message) { Reason = finding.Reason };

    /// <summary>
    /// The state from before a promotion stays until this cluster has a backup of its own, because the upload compares with it.
    /// </summary>
    private UnitPlan Own() => unit.IsSuperseded
        ? new(WorkloadPhase.Superseded, "another cluster has taken it over. To save its data here and follow that cluster, demote it")
        {
            Reason = StandbyReason.Superseded,
        }
        : new(WorkloadPhase.Active, "it belongs to this cluster")
        {
            IsDone = true,
            Obsolete = [.. unit.Present.Where(HasOwnBackup).SelectMany(disk => disk.Own)],
        };

    private static bool HasOwnBackup(Disk disk) => disk.Snapshots.Any(
        backup => backup.HasCompleteBackup() && disk.Own.All(state => state.Value.Status?.Time < backup.Value.Status!.Time));

    /// <summary>A set that has begun is finished first. Otherwise frequent backups could keep every set incomplete.</summary>
    private BackupSet? Wanted()
    {
        BackupSet[] newer = Newer();
        return newer.FirstOrDefault(set => set.Members.Any(member => unit.DiskOf(member).Round?.Backup == member.Reference))
            ?? newer.FirstOrDefault() ?? unit.Applied;
    }

    /// <summary>A listing may not show the backup of a demotion yet. No older one may replace that content.</summary>
    private BackupSet[] Newer()
    {
        DateTimeOffset? handedOver = unit.IsSuperseded ? null : unit.Present.Where(disk => disk.Round is null)
            .Select(disk => disk.Find(disk.SavedName)?.Value).Max(saved => saved?.Spec.BackupTarget is null ? null : saved.Status?.Time);
        return
        [
            .. unit.Sets.Where(set => set.IsNewerThan(unit.Applied) && !(set.Order < handedOver?.ToUnixTimeMilliseconds())
                && !IsLasting(FailureOf(set))),
        ];
    }

    private BackupFailure? FailureOf(BackupSet set) =>
        set.Members.Select(member => unit.FailureOf(member.Reference)).OfType<BackupFailure>().OrderByDescending(IsLasting)
            .FirstOrDefault();

    private UnitPlan Follow(BackupSet? wanted)
    {
        UnitPlan plan = Current is { } current && current.Id != unit.Applied?.Id && (IsDefined(current) || current.Id == wanted?.Id)
            ? Complete(current)
            : wanted is null ? new(Phase, "it waits for a complete backup")
            : Apply(wanted);
        BackupFailure? failure = unit.Sets.Where(set => set.IsNewerThan(unit.Applied)).Select(FailureOf)
            .FirstOrDefault(one => one is not null);
        plan = plan with { Obsolete = [.. plan.Obsolete, .. Replaced()] };
        return failure is null || plan.Reason is not null
            ? plan
            : plan with { Reason = failure.Reason, Message = $"a newer backup cannot be applied: {Printable.Of(failure.Message, 300)}" };
    }

    private IEnumerable<Resource<ReplicatedVolumeSnapshot>> Replaced() =>
        from member in unit.Applied?.Members ?? []
        let disk = unit.DiskOf(member)
        from snapshot in disk.Own
        where snapshot != disk.StateWith(member.Reference) && snapshot.Key.Name != disk.StateName
        select snapshot;

    /// <summary>The second and third stage.</summary>
    private UnitPlan Complete(BackupSet set)
    {
        if (!IsDefined(set))
        {
            return new(Phase, $"the backup of {set.Time:u} is being applied") { Step = new UnitStep.Define(set) };
        }

        return Take(
            Phase,
            [.. set.Members.Select(member => (unit.DiskOf(member), unit.DiskOf(member).StateName))],
            (disk, snapshot) => Labelled(snapshot, set.Members.First(member => unit.DiskOf(member) == disk)));
    }

    /// <summary>The first stage. With the applied set, it undoes rounds that cannot end.</summary>
    private UnitPlan Apply(BackupSet set)
    {
        UnitPlan applying = new(Phase, $"the backup of {set.Time:u} is being applied");
        (Disk Disk, StoredBackup Backup)[] members = [.. set.Members.Select(member => (unit.DiskOf(member), member))];
        if ((unit.IsVm && unit.Vm is null)
            || members.Any(one => !(one.Disk.Volume?.Value.Spec.Size.Bytes >= one.Backup.Snapshot.SizeBytes)))
        {
            return applying with { Step = new UnitStep.Create(set) };
        }

        // Such a snapshot would be taken after the round, and so get another content than its annotation says.
        if (unit.Present.SelectMany(disk => disk.Own.Where(one => one.AwaitsCut() && one.Key.Name != disk.StartName))
            .ToArray() is [_, ..] untaken)
        {
            return applying with { Obsolete = untaken };
        }

        (Disk Disk, StoredBackup Backup)[] due = [.. members.Where(one => one.Disk.Round?.Backup != one.Backup.Reference)];
        if (due.Length == 0)
        {
            return members.FirstOrDefault(one => one.Disk.Content is null).Disk is { } busy ? Await(busy, applying)
                : new(Phase, unit.AwaitsGroup ? AwaitsGroup : "it is ready to be promoted")
                {
                    Step = NeedsDefinition(set)
                    ? new UnitStep.Define(set) : null
                };
        }

        // A round completes only on all copies. With a node away, the disks keep the state that can be promoted.
        if (due.FirstOrDefault(one => !CanBegin(one.Disk, one.Backup)).Disk is { } unready)
        {
            return Await(unready, applying);
        }

        if (due.FirstOrDefault(one => StartOf(one.Disk) is null).Disk is { } bare)
        {
            return Take(Phase, [(bare, bare.StartName)], (_, snapshot) =>
                Labelled(snapshot with { Spec = snapshot.Spec with { Vm = null } }, null));
        }

        return applying with { Step = new UnitStep.Apply(set, [.. due.Select(one => (one.Disk, one.Backup, StartOf(one.Disk)!))]) };
    }

    private static bool CanBegin(Disk disk, StoredBackup backup) =>
        disk.Volume!.Value.Status is { } status && status.Size?.Bytes >= backup.Snapshot.SizeBytes
        && (status.Phase is VolumePhase.Protected or VolumePhase.SingleCopy || disk.Round is { State: not FillState.Complete });

    private string? StartOf(Disk disk) =>
        (unit.Applied?.Members.Select(member => disk.StateWith(member.Reference)).FirstOrDefault(state => state is not null)
            ?? disk.States.FirstOrDefault().Snapshot ?? disk.Find(disk.SavedName) ?? disk.Find(disk.StartName))?.RecordedId()
        ?? (disk.Round is { State: not FillState.Complete } round ? round.Revert : null);

    private static UnitPlan Await(Disk disk, UnitPlan plan)
    {
        ReplicatedVolumeStatus status = disk.Volume!.Value.Status ?? new();
        VolumeCondition? unapplied = status.Conditions.FirstOrDefault(
            c => c is { Type: ConditionType.SpecApplied, Reason: UnappliedSpec.NoPlacement or UnappliedSpec.CannotGrow });
        string? fault = unapplied?.Message
            ?? (status is { Phase: VolumePhase.Degraded or VolumePhase.Faulted } or { Fill.Step: FillStep.Failed } ? status.Message : null);
        return fault is not null ? plan with { Reason = StandbyReason.VolumeNotReady, Message = $"the volume {disk.Key}: {fault}" }
            : plan.Phase == WorkloadPhase.Copying && status.Fill is { } fill
                ? plan with { Message = $"{plan.Message} ({fill.Percent:0} %)" }
            : plan;
    }

    private bool IsDefined(BackupSet set) =>
        !unit.IsVm || unit.Vm?.Metadata.Annotation(StandbyVms.StampAnnotation)?.StartsWith(set.Id, StringComparison.Ordinal) == true;

    /// <summary>A changed mapping applies to the present state too, unless its backup cannot be read.</summary>
    private bool NeedsDefinition(BackupSet set) => unit.IsVm && FailureOf(set) is null
        && unit.Vm?.Metadata.Annotation(StandbyVms.StampAnnotation) != StandbyVms.StampOf(set, context.Standby.Spec);

    /// <summary>Takes a group. For a VM it is a snapshot of the VM, so its nodes keep the definition too.</summary>
    private UnitPlan Take(
        WorkloadPhase phase, (Disk Disk, string Name)[] members, Func<Disk, ReplicatedVolumeSnapshot, ReplicatedVolumeSnapshot> finish)
    {
        UnitPlan plan = new(phase, "its snapshots are being taken");
        Resource<ReplicatedVolumeSnapshot>[] found =
            [.. members.Select(one => one.Disk.Find(one.Name)).OfType<Resource<ReplicatedVolumeSnapshot>>()];
        if (found.Length == members.Length)
        {
            return found.FirstOrDefault(IsStuck) is { } stuck
                ? plan with { Reason = StandbyReason.VolumeNotReady, Message = $"the snapshot {stuck.Key}: {stuck.Value.Status!.Message}" }
                : plan;
        }

        // A user has deleted a member, and a group is taken only once. The disks still have its content.
        if (found.Any(snapshot => !snapshot.AwaitsCut()))
        {
            return plan with { Obsolete = found };
        }

        SnapshotSpec spec = new()
        {
            Group = members.Length == 1
                ? null : "standby-" + VolumeFill.IdOf([.. members.Select(one => one.Name).Order(StringComparer.Ordinal)])[..16],
            GroupSize = members.Length,
            Vm = unit.Vm?.Key.Name,
            Freeze = FreezePolicy.Never,
        };
        return plan with
        {
            Step = new UnitStep.Take(
            [
                .. members.Where(one => one.Disk.Find(one.Name) is null).Select(one => finish(one.Disk, new()
                {
                    Metadata = new() { Namespace = one.Disk.Key.Namespace, Name = one.Name },
                    Spec = spec with { Volume = one.Disk.Key.Name },
                })),
            ]),
        };

        static bool IsStuck(Resource<ReplicatedVolumeSnapshot> snapshot) => snapshot.Value.Status?.Conditions.Any(
            c => c is { Type: ConditionType.Ready, Status: "False" }
                && c.Reason is not (SnapshotReason.NotTaken or SnapshotReason.GroupIncomplete or nameof(SnapshotPhase.Uploading))) == true;
    }

    private ReplicatedVolumeSnapshot Labelled(ReplicatedVolumeSnapshot snapshot, StoredBackup? content) => snapshot with
    {
        Metadata = snapshot.Metadata with
        {
            Labels = new Dictionary<string, string>(StringComparer.Ordinal) { [StandbyHold.Label] = context.Standby.Metadata.Name },
            Annotations = content is null
                ? null
                : new Dictionary<string, string>(StringComparer.Ordinal) { [StandbyMarks.StateAnnotation] = StandbyMarks.Format(content) },
        },
    };
}
