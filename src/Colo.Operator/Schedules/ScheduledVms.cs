using System.Globalization;
using System.Text.Json;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Snapshots;
using Colo.Operator.Snapshots;
using Colo.Operator.Vms;
using static Colo.Operator.Schedules.ScheduledSnapshots;

namespace Colo.Operator.Schedules;

/// <summary>The snapshots of a schedule that selects VMs. Each is a group, whose members have the names RUN.DISK.</summary>
internal sealed class ScheduledVms(Resource<SnapshotSchedule> schedule, SnapshotWatch watch, VmWatch vms) : IScheduledSnapshots
{
    /// <summary>Leaves room for the time and a hash in the 63 characters of a group's name.</summary>
    private const int MaxPrefixLength = 38, HashLength = 6;

    private readonly Dictionary<string, ProtectedVirtualMachine> selected = vms.VmsIn(schedule.Key.Namespace)
        .Where(vm => !vm.IsBeingDeleted && SchedulePlanner.Selects(schedule.Value.Spec.Vms!, vm.Metadata.Labels))
        .ToDictionary(vm => vm.Key.Name, vm => vm.Value, StringComparer.Ordinal);

    private ILookup<string, Resource<ReplicatedVolumeSnapshot>>? members;

    public UnreadableObject? Unknown { get; private set; }

    private ScheduleSpec Spec => schedule.Value.Spec;

    /// <summary>The names of the selected VMs, each with the UIDs of its volumes.</summary>
    public SortedDictionary<string, string> Select() => new(
        selected.ToDictionary(
            vm => vm.Key, vm => string.Join(',', VolumesOf(vm.Value).Select(volume => volume.DataUid)), StringComparer.Ordinal),
        StringComparer.Ordinal);

    /// <summary>The VM with the lowest limit of snapshots, if the schedule will leave no room there for a run.</summary>
    public (string Vm, int MaxCount)? ExceededLimit(Timetable timetable) => Spec.KeepLocal == false ? null
        : selected.SelectMany(vm => VolumesOf(vm.Value), (vm, volume) => (vm.Key, volume.Spec.Snapshots.MaxCount))
            .OrderBy(limit => limit.MaxCount).Take(1).Where(limit => RetentionForecast.Reaches(limit.MaxCount, Spec.Keep, timetable))
            .Cast<(string, int)?>().FirstOrDefault();

    public async Task<List<ScheduledSnapshot>> ListAsync(CancellationToken token)
    {
        ListOptions own = new() { Namespace = schedule.Key.Namespace, LabelSelector = $"{ScheduleLabel}={schedule.Key.Name}" };
        ResourceList<ReplicatedVolumeSnapshot> list = await watch.Client.SelectAsync(
            own, member => member is { IsBeingDeleted: false, Value.Spec: { Vm: not null, Volume: not null } }, token);
        Unknown = list.Unreadable is [var first, ..] ? first : null;
        members = list.Items.ToLookup(member => member.Key.Name[..Math.Max(0, member.Key.Name.LastIndexOf('.'))], StringComparer.Ordinal);
        return [.. members.Select(group => Describe(group.Key, [.. group])).OfType<ScheduledSnapshot>()];
    }

    public async Task CreateAsync(ScheduledSnapshot snapshot, CancellationToken token)
    {
        ProtectedVirtualMachine vm = selected[snapshot.Series];
        string group = string.Create(
            CultureInfo.InvariantCulture,
            $"{snapshot.Series[..Math.Min(snapshot.Series.Length, MaxPrefixLength)]}-{snapshot.Due.UtcDateTime:yyyyMMdd-HHmm}-")
            + VolumeFill.IdOf(snapshot.Name)[..HashLength];
        foreach (VmDiskSpec disk in vm.Spec.Disks)
        {
            ReplicatedVolumeSnapshot member = new()
            {
                Metadata = new()
                {
                    Name = $"{snapshot.Name}.{disk.Name}",
                    Namespace = schedule.Key.Namespace,
                    Labels = new Dictionary<string, string>(StringComparer.Ordinal) { [ScheduleLabel] = schedule.Key.Name },
                    Annotations = new Dictionary<string, string>(StringComparer.Ordinal)
                    {
                        [DueAnnotation] = ContentKind.Text(snapshot.Due),
                        [VolumesAnnotation] = snapshot.Volumes ?? "",
                    },
                },
                Spec = new()
                {
                    Volume = vm.VolumeNameOf(disk),
                    Group = group,
                    GroupSize = vm.Spec.Disks.Count,
                    Vm = snapshot.Series,
                    Freeze = Spec.Freeze,
                    BackupTarget = Spec.BackupTarget,
                    KeepLocal = Spec.KeepLocal != false,
                },
            };
            try
            {
                await watch.Client.CreateAsync(
                    schedule.Key.Namespace, JsonSerializer.SerializeToNode(member, VolumeDocument.JsonOptions)!, token);
            }
            catch (ApiException e) when (e.Kind == ApiErrorKind.AlreadyExists)
            {
                // A former attempt has created it.
            }
        }
    }

    public async Task DeleteAsync(ScheduledSnapshot snapshot, CancellationToken token)
    {
        // A user has taken the label from a member, to keep the snapshot.
        Resource<ReplicatedVolumeSnapshot>[] group = [.. members![snapshot.Name]];
        bool isKept = group[0].Value.Spec.Group is { } name && watch.OfGroup(new(schedule.Key.Namespace, name))
            .Any(member => !member.IsBeingDeleted && member.Value.Metadata.Labels?.ContainsKey(ScheduleLabel) != true);
        foreach (Resource<ReplicatedVolumeSnapshot> member in isKept ? [] : group)
        {
            await watch.Client.DeleteAsync(member.Key, member.Uid, token);
        }
    }

    private static ScheduledSnapshot? Describe(string name, Resource<ReplicatedVolumeSnapshot>[] group)
    {
        if (!DateTimeOffset.TryParse(group[0].AnnotatedWith(DueAnnotation), CultureInfo.InvariantCulture, out DateTimeOffset due))
        {
            return null;
        }

        SnapshotStatus[] statuses = [.. group.Select(member => member.Value.Status ?? new())];
        bool isPartial = group.Length != group[0].Value.Spec.GroupSize;
        bool isReady = !isPartial && statuses.All(status => status.Phase == SnapshotPhase.Ready || status.Backup?.Reference is not null);
        return new(name, group[0].Value.Spec.Vm!, due, isReady, statuses.FirstOrDefault(HasFailed)?.Message)
        {
            Volumes = group[0].AnnotatedWith(VolumesAnnotation),
            IsDamaged = statuses.Any(status => status.Backup?.Damage is not null),
            IsPartial = isPartial,
        };
    }

    private static bool HasFailed(SnapshotStatus status) => status.Conditions.Any(
        c => c is { Type: ConditionType.Ready, Status: "False" }
            && c.Reason is not (SnapshotReason.NotTaken or SnapshotReason.GroupIncomplete or nameof(SnapshotPhase.Uploading)));

    private IEnumerable<ReplicatedVolume> VolumesOf(ProtectedVirtualMachine vm) =>
        vm.VolumeNames().Select(name => vms.Cluster.Volume(new(schedule.Key.Namespace, name))?.Value).OfType<ReplicatedVolume>();
}
