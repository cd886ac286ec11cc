using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Colo.Operator.Vms;
using k8s;

namespace Colo.Operator.Standbys;

/// <summary>Joins the backups of a target with the objects of this cluster.</summary>
/// <param name="vms">Null if the operator runs no VMs.</param>
/// <param name="claims">Null without the CSI driver.</param>
internal sealed class UnitObserver(
    IKubernetes api,
    ClusterWatch cluster,
    SnapshotWatch snapshots,
    StandbySources sources,
    StandbyVms definitions,
    OperatorOptions options,
    TimeProvider time,
    VmWatch? vms = null,
    StandbyClaims? claims = null)
{
    private readonly ResourceClient<JsonObject> namespaces = new(api, new("", "v1", "namespaces"), time);

    public Task Synced => Task.WhenAll(snapshots.Listed, vms?.Synced ?? Task.CompletedTask, claims?.Synced ?? Task.CompletedTask);

    /// <returns>The units that this cluster holds come first, so that new ones cannot displace them.</returns>
    public List<Unit> Observe(Standby standby, ListBackupsReply listed)
    {
        Resource<ReplicatedVolume>[] volumes = [.. cluster.Volumes];
        Disk[] held = [.. volumes.Where(volume => volume.Holder() == standby.Metadata.Name).Select(volume => DiskAt("", volume.Key))];
        BackupSet[] applied = [.. BackupSet.In(held.SelectMany(StatesOf))];

        // A promotion that is under way, or whose target fails, is known only from its volumes.
        IEnumerable<StoredBackup> begun = volumes
            .Where(volume => volume.Holder() == standby.Metadata.Name || volume.Promotion().Site == standby.Metadata.Uid)
            .Select(volume => StandbyMarks.StateOf(volume) is { } backup && Describes(backup, volume.Key) ? backup : null)
            .OfType<StoredBackup>();
        ILookup<WorkloadKey, BackupSet> states =
            applied.SelectMany(set => set.Workloads, (set, key) => (set, key)).ToLookup(p => p.key, p => p.set);
        ILookup<string?, Resource<ReplicatedVolume>> byClaim = volumes.Where(volume => volume.Key.Namespace == options.Namespace)
            .ToLookup(volume => volume.Metadata.Annotation(DriverMarks.ClaimAnnotation), StringComparer.Ordinal);
        ILookup<WorkloadKey?, StoredBackup> handOvers = listed.Backups.Where(b => b.Tags.HandedOver.Length > 0).ToLookup(WorkloadKey.Of);
        Dictionary<ObjectKey, WorkloadKey> owners = [];
        return
        [
            .. Units.Of(standby.Spec, [.. BackupSet.In(listed.Backups), .. applied, .. BackupSet.In(begun)]).Select(Join).ToList()
                .OrderByDescending(unit => unit.HasHeldPart),
        ];

        Unit Join(Unit unit)
        {
            BackupSet? state = Units.NewestFirst(unit.Workloads.SelectMany(key => states[key]))
                .FirstOrDefault()?.Only(unit.Workloads.Contains);
            Resource<ProtectedVirtualMachine>? vm = unit.IsVm ? vms?.Vm(new(unit.Key.Namespace, unit.Key.Name)) : null;
            StoredBackup[] members = [.. unit.Sets.Append(state).SelectMany(set => set?.Members ?? [])];
            HashSet<string> repositories = [.. members.Select(member => StoredBackup.RepositoryIn(member.Reference))];
            unit = unit with
            {
                Vm = vm,
                Disks =
                [
                    .. members.Select(BackupSet.DiskOf).Union(vm?.Value.HeldVolumes() ?? [], StringComparer.Ordinal)
                        .Select(name => DiskAt(name, unit.IsVm ? new(unit.Key.Namespace, name) : VolumeOf(new(unit.Key.Namespace, name)))),
                ],
                Notes = repository => Promotion.ParseAll(listed.Promotions.GetValueOrDefault(repository)),
                FailureOf = sources.FailureOf,
            };
            unit = unit with
            {
                Applied = state
                    ?? (unit is { IsVm: false, Disks: [var only] } ? StatesOf(only).Select(BackupSet.Alone).FirstOrDefault() : null),
                Doubt = DoubtOf(unit, listed, unit.Workloads.SelectMany(key => handOvers[key])),
            };
            return unit with { Conflict = NotServed(unit) ?? ConflictOf(standby, unit, repositories, owners) };

            ObjectKey VolumeOf(ObjectKey claim) => claims?.VolumeOf(
                claim,
                byClaim[$"{claim}"].Where(volume => volume.Holder() is not null || repositories.Contains(volume.Repository()))
                    .MaxBy(volume => volume.Metadata.CreationTimestamp)?.Key.Name) ?? claim;
        }
    }

    /// <summary>Adds what only the API server knows.</summary>
    /// <param name="remember">Returns a recent result for the same key, or else calls the function.</param>
    public async Task<Unit> AddSurroundingsAsync(
        StandbySpec spec, Unit unit, Func<string, Func<Task<Finding?>>, Task<Finding?>> remember, CancellationToken token)
    {
        if (unit.Conflict is not null || (unit.Present.Any() && !unit.HasHeldPart))
        {
            return unit;
        }

        string space = unit.Key.Namespace;
        return await remember(space, FindNamespaceAsync) is { } missing ? unit with { Conflict = missing } : unit with
        {
            Lack = unit.Vm is { } vm ? await remember($"{vm.Uid} {vm.Metadata.Generation}", () => definitions.LackAsync(vm.Value, token))
                : unit.IsVm ? null
                : unit.Sets[0].Members.Select(member => claims!.LackOf(spec, member, unit.DiskOf(member).Key))
                    .FirstOrDefault(lack => lack is not null),
        };

        async Task<Finding?> FindNamespaceAsync() => await namespaces.FindAsync(new("", space), token) is { IsBeingDeleted: false }
            ? null
            : new(StandbyReason.NotServed, $"the namespace {space} does not exist here. Create it, or leave it out of spec.namespaces");
    }

    /// <summary>
    /// A volume is touched only if this standby holds it, if it has written these backups, or if it is a disk of such a VM.
    /// </summary>
    /// <param name="owners">The volumes of the newer units. A disk that has moved to another VM belongs to that one.</param>
    private static Finding? ConflictOf(Standby standby, Unit unit, HashSet<string> repositories, Dictionary<ObjectKey, WorkloadKey> owners)
    {
        string name = standby.Metadata.Name, remedy = $"Delete it, or add {unit.Key} to spec.exclude";
        bool isOwnVm = unit.Vm?.Holder() == name || unit.Present.Any(disk => IsOwn(disk) && unit.IsDiskOfVm(disk));

        // The spec of a VM that a standby has defined names volumes of the other cluster.
        bool ranHere = isOwnVm && unit.Vm?.Metadata.Annotation(StandbyVms.StampAnnotation) is null;
        Disk[] current = [.. unit.Disks.Where(unit.IsCurrent)];
        string? message =
            current.Select(disk => disk.Volume?.Holder()).Append(unit.Vm?.Holder())
                .FirstOrDefault(other => (other ?? name) != name) is { } rival
                ? $"the Standby {rival} holds it. Select it in only one, under its former name"
            : current.FirstOrDefault(disk => owners.ContainsKey(disk.Key)) is { } moved
                ? $"its volume {moved.Key} belongs to {owners[moved.Key]} now. Add {unit.Key} to spec.exclude"
            : unit.Vm is not null && !isOwnVm ? $"another VM {unit.Vm.Key} exists here. {remedy}"
            : current.FirstOrDefault(disk => disk.Volume is not null && !IsOwn(disk) && !(ranHere && unit.IsDiskOfVm(disk))) is { } other
                ? $"another {(unit.IsVm ? $"volume {other.Key}" : $"claim {unit.Key.Namespace}/{other.Name}")} exists here. {remedy}"
            : unit.Vm is { IsBeingDeleted: true } || current.Any(disk => disk.Volume is { IsBeingDeleted: true })
                ? $"it is being deleted here. Delete its snapshots with the label {StandbyHold.Label} too, and it is copied again"
            : null;
        if (message is null)
        {
            Array.ForEach(current, disk => owners[disk.Key] = unit.Key);
        }

        return message is null ? null : new(StandbyReason.NameTaken, message);

        bool IsOwn(Disk disk) => disk.Volume!.Holder() == name || repositories.Contains(disk.Volume!.Repository());
    }

    /// <summary>The backup of a demotion must not be missed, because the other cluster believes that nothing is lost.</summary>
    private static string? DoubtOf(Unit unit, ListBackupsReply listed, IEnumerable<StoredBackup> handOvers) =>
        handOvers.Any(backup => backup.Snapshot.TimeUnixMilliseconds > unit.Sets[0].Order)
            ? "the backup of its demotion is incomplete. Wait until the demotion is done"
        : unit.Sets[0].Repositories().Select(listed.Skipped.GetValueOrDefault).FirstOrDefault(one => one is not null) is { } failure
            ? $"one of its backups cannot be listed ({failure.Reason}), and may be the newest"
        : null;

    private IEnumerable<StoredBackup> StatesOf(Disk disk) =>
        disk.States.Select(state => state.Backup).Where(backup => Describes(backup, disk.Key));

    /// <summary>An annotation speaks only for its own volume. A tenant must not name the claim of another.</summary>
    private bool Describes(StoredBackup backup, ObjectKey volume) =>
        backup.Tags.Vm.Length > 0
            ? backup.Tags.Volume == volume.Name : backup.Tags.ClaimName.Length > 0 && volume.Namespace == options.Namespace;

    private Finding? NotServed(Unit unit)
    {
        string space = unit.Sets[0].Members[0].Tags.Namespace;
        string? message = unit.IsVm && vms is null ? "VMs need the chart's value vm.enabled"
            : !unit.IsVm && claims is null ? "claims need the chart's value csi.enabled"
            : !unit.IsVm && space != options.Namespace
                ? $"the other cluster has its operator in the namespace {space}. Install it there too"
            : options.WatchNamespaces.Count > 0 && !options.WatchNamespaces.Contains(space)
                ? $"the operator does not watch the namespace {space}"
            : null;
        return message is null ? null : new(StandbyReason.NotServed, message);
    }

    private Disk DiskAt(string name, ObjectKey key) => cluster.Volume(key) is { } volume
        ? new(name, key, volume, [.. snapshots.OfVolume(key).Where(snapshot => !snapshot.IsBeingDeleted)])
        : new(name, key, null, []);
}
