using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Snapshots;

namespace Colo.Operator.Schedules;

/// <summary>Reads and writes the VolumeSnapshots or VolumeGroupSnapshots of one schedule during one reconcile.</summary>
/// <param name="former">The snapshots that the schedule took while the cluster lacked this API. They expire by the same rules.</param>
internal sealed class ScheduledSnapshots(
    ResourceClient<StandardSnapshot> client, Resource<SnapshotSchedule> schedule, SnapshotWatch watch, ScheduledClaims former,
    DateTimeOffset now) : IScheduledSnapshots
{
    /// <summary>Label on a snapshot. The name of the schedule that deletes it. Remove the label to keep the snapshot.</summary>
    public const string ScheduleLabel = "colo.dev/schedule";

    /// <summary>Annotation on a VolumeSnapshot. The time at which its schedule was due.</summary>
    public const string DueAnnotation = "colo.dev/scheduled-at";

    /// <summary>Annotation on a VolumeSnapshot. Its PersistentVolumes. Retention applies to each set of them.</summary>
    public const string VolumesAnnotation = "colo.dev/scheduled-volumes";

    private const string Unanswered = "No snapshot-controller has answered. Start it, or set spec.backupTarget, which needs none";

    /// <summary>The snapshot-controller writes a status within seconds.</summary>
    private static readonly TimeSpan AnswerTime = TimeSpan.FromMinutes(2);

    private readonly Dictionary<string, string> uids = new(StringComparer.Ordinal);

    public UnreadableObject? Unknown { get; private set; }

    private ScheduleSpec Spec => schedule.Value.Spec;

    public async Task<List<ScheduledSnapshot>> ListAsync(CancellationToken token)
    {
        List<ScheduledSnapshot> found = await former.ListAsync(token);
        ListOptions own = new() { Namespace = schedule.Key.Namespace, LabelSelector = $"{ScheduleLabel}={schedule.Key.Name}" };
        ResourceList<StandardSnapshot> list = await client.SelectAsync(own, snapshot => !snapshot.IsBeingDeleted, token);
        Unknown = list.Unreadable is [var first, ..] ? first : former.Unknown;
        foreach (Resource<StandardSnapshot> snapshot in list.Items)
        {
            // A copy that a backup program has restored has the label too, but a content as its source.
            (StandardSnapshotSource? source, StandardSnapshotStatus? status) = (snapshot.Value.Spec?.Source, snapshot.Value.Status);
            string? dueText = snapshot.Metadata.Annotation(DueAnnotation);
            if ((source?.Selector is null ? source?.PersistentVolumeClaimName : SchedulePlanner.GroupSeries) is { } series
                && DateTimeOffset.TryParse(dueText, CultureInfo.InvariantCulture, out DateTimeOffset due))
            {
                uids[snapshot.Key.Name] = snapshot.Uid;
                bool isIgnored = status is null && now.UtcDateTime - snapshot.Metadata.CreationTimestamp?.ToUniversalTime() > AnswerTime;
                found.Add(new(snapshot.Key.Name, series, due, status?.ReadyToUse == true, isIgnored ? Unanswered : status?.Error?.Message)
                {
                    IsStandard = true,
                    Volumes = snapshot.Metadata.Annotation(VolumesAnnotation),
                    IsDamaged = TakenFor(snapshot.Uid).Any(taken => taken.Value.Status?.Backup?.Damage is not null),
                });
            }
        }

        return found;
    }

    public async Task CreateAsync(ScheduledSnapshot snapshot, CancellationToken token)
    {
        JsonObject spec = new()
        {
            ["source"] = Spec.Group
                ? new JsonObject { ["selector"] = JsonSerializer.SerializeToNode(Spec.Selector, VolumeDocument.JsonOptions) }
                : new JsonObject { ["persistentVolumeClaimName"] = snapshot.Series },
        };
        if (Spec.ClassName is not null)
        {
            spec[Spec.Group ? "volumeGroupSnapshotClassName" : "volumeSnapshotClassName"] = Spec.ClassName;
        }

        JsonObject document = new()
        {
            ["metadata"] = new JsonObject
            {
                ["name"] = snapshot.Name,
                ["labels"] = new JsonObject { [ScheduleLabel] = schedule.Key.Name },
                ["annotations"] =
                    new JsonObject { [DueAnnotation] = ContentKind.Text(snapshot.Due), [VolumesAnnotation] = snapshot.Volumes },
            },
            ["spec"] = spec,
        };

        // If it exists, a former attempt has created it, and the user has deleted or unlabelled it since.
        await client.CreateAsync(schedule.Key.Namespace, document, token).OrNullAsync(ApiErrorKind.AlreadyExists);
    }

    public IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> ObjectsOf(ScheduledSnapshot snapshot) =>
        snapshot.IsStandard ? TakenFor(uids[snapshot.Name]) : former.ObjectsOf(snapshot);

    public Task DeleteAsync(ScheduledSnapshot snapshot, CancellationToken token) => snapshot.IsStandard
        ? client.DeleteAsync(new(schedule.Key.Namespace, snapshot.Name), uids[snapshot.Name], token)
        : former.DeleteAsync(snapshot, token);

    private IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> TakenFor(string uid) =>
        Spec.Group ? watch.OfGroup(new(former.Namespace, GroupContents.HandleFor(uid)))
        : watch.Get(new(former.Namespace, SingleContents.HandleFor(uid))) is { } single ? [single]
        : [];
}
