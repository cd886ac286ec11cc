using System.Globalization;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Snapshots;
using static Colo.Operator.Schedules.ScheduledSnapshots;

namespace Colo.Operator.Schedules;

/// <summary>The snapshots of a schedule that writes ReplicatedVolumeSnapshots itself. Each has one of them for each volume.</summary>
internal abstract class ScheduledObjects(SnapshotWatch watch) : IScheduledSnapshots
{
    private ILookup<string, Resource<ReplicatedVolumeSnapshot>>? members;

    public UnreadableObject? Unknown { get; private set; }

    protected SnapshotWatch Watch => watch;

    /// <summary>Selects the objects of this schedule.</summary>
    protected abstract ListOptions Own { get; }

    public async Task<List<ScheduledSnapshot>> ListAsync(CancellationToken token)
    {
        ResourceList<ReplicatedVolumeSnapshot> list = await watch.Client.SelectAsync(
            Own, member => member is { IsBeingDeleted: false, Value.Spec.Volume: not null } && SeriesOf(member) is not null, token);
        Unknown = list.Unreadable is [var first, ..] ? first : null;
        members = list.Items.ToLookup(RunOf, StringComparer.Ordinal);
        return [.. members.Select(group => Describe(group.Key, [.. group])).OfType<ScheduledSnapshot>()];
    }

    public abstract Task CreateAsync(ScheduledSnapshot snapshot, CancellationToken token);

    public IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> ObjectsOf(ScheduledSnapshot snapshot)
    {
        // A user has taken the label from a member, to keep the snapshot.
        Resource<ReplicatedVolumeSnapshot>[] group = [.. members![snapshot.Name]];
        bool isKept = group[0].Value.Spec.Group is { } name && watch.OfGroup(new(group[0].Key.Namespace, name))
            .Any(member => !member.IsBeingDeleted && member.Value.Metadata.Labels?.ContainsKey(ScheduleLabel) != true);
        return isKept ? [] : group;
    }

    public async Task DeleteAsync(ScheduledSnapshot snapshot, CancellationToken token)
    {
        foreach (Resource<ReplicatedVolumeSnapshot> member in ObjectsOf(snapshot))
        {
            await watch.Client.DeleteAsync(member.Key, member.Uid, token);
        }
    }

    /// <summary>Its <see cref="ScheduledSnapshot.Series"/>. Null if this kind of schedule has not created it.</summary>
    protected abstract string? SeriesOf(Resource<ReplicatedVolumeSnapshot> member);

    /// <summary>Its <see cref="ScheduledSnapshot.Name"/>.</summary>
    protected abstract string RunOf(Resource<ReplicatedVolumeSnapshot> member);

    private ScheduledSnapshot? Describe(string name, Resource<ReplicatedVolumeSnapshot>[] group)
    {
        if (!DateTimeOffset.TryParse(group[0].AnnotatedWith(DueAnnotation), CultureInfo.InvariantCulture, out DateTimeOffset due))
        {
            return null;
        }

        SnapshotStatus[] statuses = [.. group.Select(member => member.Value.Status ?? new())];
        bool isPartial = group.Length != group[0].Value.Spec.GroupSize;
        bool isReady = !isPartial && statuses.All(status => status.Phase == SnapshotPhase.Ready || status.Backup?.Reference is not null);
        return new(name, SeriesOf(group[0])!, due, isReady, statuses.FirstOrDefault(HasFailed)?.Message)
        {
            Volumes = group[0].AnnotatedWith(VolumesAnnotation),
            IsDamaged = statuses.Any(status => status.Backup?.Damage is not null),
            IsPartial = isPartial,
        };
    }

    private static bool HasFailed(SnapshotStatus status) => status.Conditions.Any(
        c => c is { Type: ConditionType.Ready, Status: "False" }
            && c.Reason is not (SnapshotReason.NotTaken or SnapshotReason.GroupIncomplete or nameof(SnapshotPhase.Uploading)));
}
