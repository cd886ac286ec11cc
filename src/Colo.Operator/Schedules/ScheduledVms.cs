using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Snapshots;
using Colo.Operator.Vms;
using static Colo.Operator.Schedules.ScheduledSnapshots;

namespace Colo.Operator.Schedules;

/// <summary>The snapshots of a schedule that selects VMs. Each is a group, whose members have the names RUN.DISK.</summary>
internal sealed class ScheduledVms(Resource<SnapshotSchedule> schedule, SnapshotWatch watch, VmWatch vms) : ScheduledObjects(watch)
{
    /// <summary>Leaves room for the time and a hash in the 63 characters of a group's name.</summary>
    private const int MaxPrefixLength = 38, HashLength = 6;

    private readonly Dictionary<string, ProtectedVirtualMachine> selected = vms.VmsIn(schedule.Key.Namespace)
        .Where(vm => DrillMarks.CreatorOf(vm.Value.Metadata, vm.Key.Namespace) is null)
        .Where(vm => !vm.IsBeingDeleted && vm.Holder() is null
            && LabelSelectors.Selects(schedule.Value.Spec.Vms!, vm.Metadata.Labels))
        .ToDictionary(vm => vm.Key.Name, vm => vm.Value.WithPresentDisks(), StringComparer.Ordinal);

    private ScheduleSpec Spec => schedule.Value.Spec;

    protected override ListOptions Own =>
        new() { Namespace = schedule.Key.Namespace, LabelSelector = $"{ScheduleLabel}={schedule.Key.Name}" };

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

    public override async Task CreateAsync(ScheduledSnapshot snapshot, CancellationToken token)
    {
        ProtectedVirtualMachine vm = selected[snapshot.Series];
        string group = string.Create(
            CultureInfo.InvariantCulture,
            $"{snapshot.Series[..Math.Min(snapshot.Series.Length, MaxPrefixLength)]}-{snapshot.Due.UtcDateTime:yyyyMMdd-HHmm}-")
            + VolumeFill.IdOf(snapshot.Name)[..HashLength];
        foreach (VmDiskSpec disk in vm.Spec.AllDisks)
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
                    GroupSize = vm.Spec.AllDisks.Count,
                    Vm = snapshot.Series,
                    Freeze = Spec.Freeze,
                    BackupTarget = Spec.BackupTarget,
                    KeepLocal = Spec.KeepLocal != false,
                },
            };

            // A former attempt may have created it.
            JsonNode document = JsonSerializer.SerializeToNode(member, VolumeDocument.JsonOptions)!;
            await Watch.Client.CreateAsync(schedule.Key.Namespace, document, token).OrNullAsync(ApiErrorKind.AlreadyExists);
        }
    }

    protected override string? SeriesOf(Resource<ReplicatedVolumeSnapshot> member) => member.Value.Spec.Vm;

    protected override string RunOf(Resource<ReplicatedVolumeSnapshot> member) =>
        member.Key.Name[..Math.Max(0, member.Key.Name.LastIndexOf('.'))];

    private IEnumerable<ReplicatedVolume> VolumesOf(ProtectedVirtualMachine vm) =>
        vm.VolumeNames().Select(name => vms.Cluster.Volume(new(schedule.Key.Namespace, name))?.Value).OfType<ReplicatedVolume>();
}
