using System.Globalization;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Snapshots;
using Colo.Operator.Csi.Volumes;
using Colo.Operator.Snapshots;
using k8s.Models;
using static Colo.Operator.Schedules.ScheduledSnapshots;

namespace Colo.Operator.Schedules;

/// <summary>
/// The snapshots of claims that a schedule takes without VolumeSnapshots. They are in the operator's namespace, and are named like those
/// of `kubectl colo snapshot create`, so that it shows and restores them in the claims' namespace.
/// </summary>
internal sealed class ScheduledClaims(
    Resource<SnapshotSchedule> schedule, SnapshotWatch watch, DriverSnapshots driver, StorageWatch storage) : ScheduledObjects(watch)
{
    private const int MaxNameLength = 253;

    /// <summary>Leaves room for the time and two hashes in the 63 characters of a group's name.</summary>
    private const int MaxPrefixLength = 33, RunHashLength = 6, NamespaceHashLength = 8;

    public string Namespace => driver.Namespace;

    protected override ListOptions Own => new()
    {
        Namespace = Namespace,
        LabelSelector = $"{ScheduleLabel}={schedule.Key.Name},{DriverVolumes.ClaimNamespaceLabel}={schedule.Key.Namespace}",
    };

    public override Task CreateAsync(ScheduledSnapshot snapshot, CancellationToken token)
    {
        ScheduleSpec wanted = schedule.Value.Spec;
        string[] persistent = snapshot.Volumes!.Split(',');
        SnapshotSpec spec = new()
        {
            Group = wanted.Group ? GroupOf(snapshot) : null,
            GroupSize = persistent.Length,
            Freeze = wanted.Freeze,
            BackupTarget = wanted.BackupTarget,
            KeepLocal = wanted.KeepLocal != false,
        };
        return driver.EnsureAsync([.. persistent.Select(RequestFor)], token, (ScheduleLabel, schedule.Key.Name));

        SnapshotRequest RequestFor(string name)
        {
            V1PersistentVolume? volume = storage.PersistentVolume(name)?.Value;
            string member = wanted.Group ? $"{snapshot.Name}.{volume?.Spec.ClaimRef?.Name ?? name}" : snapshot.Name;
            return new(ObjectNameOf(member), spec with { Volume = volume?.VolumeName() ?? name })
            {
                GivenName = snapshot.Name,
                Annotations = [new(DueAnnotation, ContentKind.Text(snapshot.Due)), new(VolumesAnnotation, snapshot.Volumes)],
            };
        }
    }

    protected override string? SeriesOf(Resource<ReplicatedVolumeSnapshot> member) => member.Value.Spec.Group is not null
        ? SchedulePlanner.GroupSeries
        : member.AnnotatedWith(DriverMarks.ClaimAnnotation)?.Split('/')[^1];

    protected override string RunOf(Resource<ReplicatedVolumeSnapshot> member) =>
        member.AnnotatedWith(SnapshotOrigin.GivenNameAnnotation) ?? member.Key.Name;

    private string ObjectNameOf(string member) => $"{schedule.Key.Namespace}.{member}" is { Length: <= MaxNameLength } name
        ? name
        : $"{schedule.Key.Namespace}.{schedule.Key.Name}.{VolumeFill.IdOf(member)}";

    private string GroupOf(ScheduledSnapshot snapshot) => string.Join(
        '-',
        schedule.Key.Name[..Math.Min(schedule.Key.Name.Length, MaxPrefixLength)],
        snapshot.Due.UtcDateTime.ToString("yyyyMMdd-HHmm", CultureInfo.InvariantCulture),
        VolumeFill.IdOf(snapshot.Name)[..RunHashLength],
        VolumeFill.IdOf(schedule.Key.Namespace)[..NamespaceHashLength]);
}
