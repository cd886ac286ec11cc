using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Backups;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes;
using Prometheus;

namespace Colo.Operator.Standbys;

/// <summary>
/// Keeps a workload from starting twice. It looks for promotions in the targets of each volume's backups, every minute and after an outage
/// of the site. It stops nothing that runs.
/// </summary>
internal sealed class SiteGuard(
    ClusterWatch cluster,
    SnapshotWatch snapshots,
    BackupTargets targets,
    OutageLease outage,
    WorkQueue volumes,
    CollectorRegistry registry,
    TimeProvider time) : IControllerSource, IReconciler, ISiteHolds, IVolumeInput, IVolumeCondition
{
    /// <summary>
    /// Annotation on a volume. If you set it to <c>true</c>, VMs and pods start although another cluster may run them. With
    /// <c>unchecked</c>, they only do not wait for the backup target after an outage. Use that if the way to the target needs them.
    /// </summary>
    public const string IgnoreAnnotation = "colo.dev/ignore-promotion";

    private const int LooksOfTarget = 8;
    private static readonly TimeSpan LookInterval = TimeSpan.FromMinutes(1), OutageRecheck = TimeSpan.FromSeconds(1);

    private readonly ConcurrentDictionary<(ObjectKey Volume, string Target), Look> looks = new();
    private readonly ConcurrentDictionary<string, SemaphoreSlim> slots = new(StringComparer.Ordinal);

    /// <summary>The hold that the last reconcile of each volume has obeyed. A demotion waits for that in the status.</summary>
    private readonly ConcurrentDictionary<ObjectKey, VolumeCondition> obeyed = new();

    private readonly ObjectSeries superseded = new ObjectMetrics(registry, "volume").Gauge(
        "colo_volume_superseded", "1 if no VM or pod may start with the volume, because another cluster may run it", "reason");

    private Dictionary<ObjectKey, VolumeCondition> shown = [];

    public string Type => ConditionType.Superseded;

    private bool IsInformed => outage.IsCurrent && snapshots.IsKnown;

    private string CheckedMessage => $"its backup target has been read since the outage that ended at {outage.Outage}";

    public IEnumerable<ControllerDefinition> DefineControllers() =>
        targets.All.Count == 0 ? [] : [ControllerDefinition.OfPasses("siteguard", this, OutageRecheck)];

    public string? HoldOf(ObjectKey volume) => cluster.Volume(volume) is { } found ? Judge(found)?.Message : null;

    /// <summary>The result of the last look into each target with backups of the volume. Null until the snapshots are listed.</summary>
    public (string Target, string? Failure, bool HasAnswered)[]? LooksAt(ObjectKey volume) => !snapshots.IsKnown ? null :
    [
        .. from target in cluster.Volume(volume) is { } found && found.Holder() is null ? TargetsOf(found) : []
           let look = looks.GetValueOrDefault((volume, target))
           select (target, look?.Failure, look?.Noted is not null),
    ];

    public ValueTask<ReconcileRequest> AddAsync(ReconcileRequest request, VolumeSession session, CancellationToken token)
    {
        VolumeCondition? hold = Judge(session.Volume);
        VolumeCondition? published = hold is null ? CheckedCondition(session.Volume)
            : hold.Reason == ConditionReason.Unchecked && !IsInformed
                ? session.Volume.Value.Status?.Conditions.FirstOrDefault(c => c.Type == Type)
            : hold;
        if (published is null)
        {
            obeyed.TryRemove(session.Volume.Key, out _);
        }
        else
        {
            obeyed[session.Volume.Key] = published;
        }

        return new(request with { SiteHold = hold?.Message });
    }

    public VolumeCondition? Of(ObjectKey volume, VolumeCondition? before, ReplicatedVolumeStatus status) =>
        obeyed.GetValueOrDefault(volume) ?? (before is null ? null : Condition(holds: false, ConditionReason.AsExpected, ""));

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        Dictionary<(ObjectKey, string), Resource<ReplicatedVolume>> wanted = cluster.Volumes.Where(volume => volume.Holder() is null)
            .SelectMany(volume => TargetsOf(volume).Select(target => KeyValuePair.Create((volume.Key, target), volume))).ToDictionary();
        bool isChecked = outage.UncheckedSince is not null && snapshots.IsKnown && wanted.Keys.All(IsChecked);
        await (outage.IsDue || isChecked ? outage.RenewAsync(isChecked, token) : Task.CompletedTask);
        looks.RemoveWhere(look => wanted.GetValueOrDefault(look.Key)?.Repository() != look.Value.Repository);
        obeyed.RemoveWhere(entry => cluster.Volume(entry.Key) is null);
        foreach (((ObjectKey Volume, string Target) place, Resource<ReplicatedVolume> volume) in wanted)
        {
            Look look = looks.GetOrAdd(place, _ => new(volume.Repository()));
            if (look.Running.IsCompleted && (!IsChecked(place) || look.BegunAt is not { } begun
                || time.GetElapsedTime(begun) > (look.Failure is null ? LookInterval : LookInterval / 6)))
            {
                look.Running = LookAsync(look, targets.Find(place.Target)!, volume, token);
            }
        }

        Show(wanted.Values.DistinctBy(volume => volume.Key));
        return ReconcileResult.After(outage.UncheckedSince is null ? OutageLease.Interval : OutageRecheck);
    }

    private VolumeCondition? Judge(Resource<ReplicatedVolume> volume)
    {
        if (volume.Holder() is { } standby)
        {
            return Condition(
                holds: false, ConditionReason.Standby, $"the volume {volume.Key.Name} waits until the Standby {standby} is promoted");
        }

        if (targets.All.Count == 0 || volume.Metadata.Annotation(IgnoreAnnotation) == "true")
        {
            return null;
        }

        // A new leader knows only the stored condition until it has looked.
        string[] names = TargetsOf(volume);
        Promotion[]?[] noted = [.. names.Select(target => looks.GetValueOrDefault((volume.Key, target))?.Noted)];
        bool wasSuperseded = volume.Value.Status?.Conditions.Any(c => c.Type == Type && c.Status == "True") == true;
        if (noted.Any(one => one is null ? wasSuperseded : volume.Promotion().IsSupersededBy(one)) || (wasSuperseded && names.Length == 0))
        {
            return Condition(
                holds: true,
                ConditionReason.PromotedElsewhere,
                "another cluster has taken this workload over. To follow that cluster, apply a Standby here and run `kubectl colo standby "
                + "demote`. To start a second instance here, run: "
                + $"kubectl -n {volume.Key.Namespace} annotate rvol {volume.Key.Name} {IgnoreAnnotation}=true");
        }

        return volume.Metadata.Annotation(IgnoreAnnotation) == "unchecked" ? null
            : !snapshots.IsKnown && (!outage.IsCurrent || outage.UncheckedSince is not null)
                ? Condition(holds: null, ConditionReason.Unchecked, "the operator has not listed the snapshots yet. See its log")
            : names.FirstOrDefault(target => !outage.IsCurrent || !IsChecked((volume.Key, target))) is { } unread
            ? Condition(
                holds: null,
                ConditionReason.Unchecked,
                $"the site has had an outage, and a standby may have taken over. The backup target {unread} has not been read since"
                + $"{(looks.GetValueOrDefault((volume.Key, unread))?.Failure is { } failure ? $" ({failure})" : "")}. "
                + $"If no standby was promoted, run: {OverruleOf(volume)}")
            : null;
    }

    /// <summary>A volume that was restored from YAML has been away for an unknown time.</summary>
    private bool AwaitsFirstLook(Resource<ReplicatedVolume>? volume) =>
        volume?.Value.Status is { AdoptedUid: not null } status && !status.Conditions.Any(c => c.Type == Type && c.Status != "Unknown");

    private string OverruleOf(Resource<ReplicatedVolume> volume) => AwaitsFirstLook(volume)
        ? $"kubectl -n {volume.Key.Namespace} annotate rvol {volume.Key.Name} {IgnoreAnnotation}=unchecked"
        : outage.Overrule;

    /// <summary>A restored snapshot has no status yet, and a promoted volume may have no backup of its own.</summary>
    private string[] TargetsOf(Resource<ReplicatedVolume> volume) =>
    [
        .. snapshots.OfVolume(volume.Key).Select(snapshot => snapshot.Value)
            .Where(snapshot => snapshot.Status?.Backup?.Reference is not null || volume.Value.Status?.AdoptedUid is not null)
            .Select(snapshot => snapshot.Spec.BackupTarget).Append(volume.Metadata.Annotation(StandbyMarks.TargetAnnotation))
            .Where(target => targets.Find(target) is not null).OfType<string>().Distinct(StringComparer.Ordinal),
    ];

    /// <summary>Lets a later leader start this volume at once, although the target of another one still fails.</summary>
    private VolumeCondition? CheckedCondition(Resource<ReplicatedVolume> volume) =>
        (outage.UncheckedSince is not null || AwaitsFirstLook(volume)) && TargetsOf(volume) is [_, ..] names
        && names.All(target => IsChecked((volume.Key, target)))
            ? Condition(holds: false, ConditionReason.AsExpected, outage.Outage is null ? "" : CheckedMessage)
            : null;

    private bool IsChecked((ObjectKey Volume, string Target) place) =>
        outage.UncheckedSince is not { } since
            ? !AwaitsFirstLook(cluster.Volume(place.Volume)) || looks.GetValueOrDefault(place)?.Noted is not null
            : looks.GetValueOrDefault(place)?.NotedAt >= since
                || cluster.Volume(place.Volume)?.Value.Status?.Conditions.Any(c => c.Type == Type && c.Message == CheckedMessage) == true;

    private async Task LookAsync(Look look, BackupConnection target, Resource<ReplicatedVolume> volume, CancellationToken token)
    {
        long begun = (look.BegunAt = time.GetTimestamp()).Value;
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(slots.GetOrAdd(target.Target, _ => new(LooksOfTarget)), token);
        PromoteBackupReply reply = await target.PromoteAsync(new() { Repository = look.Repository }, CancellationToken.None);
        string? before = HoldOf(volume.Key);
        bool isNews = look.Failure != reply.Failure?.Reason
            || (look.Noted is null && volume.Value.Status?.Conditions.Any(c => c.Reason == ConditionReason.TargetFails) == true);
        look.Failure = reply.Failure?.Reason;
        if (reply.Failure is null)
        {
            look.Noted = Promotion.ParseAll(reply.Promotions);
            look.NotedAt = begun;
        }

        if (isNews || HoldOf(volume.Key) != before || (outage.UncheckedSince is not null && reply.Failure is null))
        {
            volumes.Add(volume.Key);
        }

        // A promotion that was forced without the target has no note yet. The next look repeats a failed call.
        if (reply.Failure is null && volume.Metadata.Annotation(StandbyMarks.TargetAnnotation) == target.Target
            && volume.Promotion() is { Term: > 0 } own && look.Noted!.All(other => other.Term < own.Term))
        {
            await target.PromoteAsync(new() { Repository = look.Repository, Take = $"{own}" }, CancellationToken.None);
        }
    }

    private void Show(IEnumerable<Resource<ReplicatedVolume>> guarded)
    {
        Dictionary<ObjectKey, VolumeCondition> held =
            guarded.Select(volume => (volume.Key, Hold: Judge(volume))).Where(one => one.Hold is not null)
                .ToDictionary(one => one.Key, one => one.Hold!);
        foreach (ObjectKey key in held.Keys.Union(shown.Keys).Where(key => held.GetValueOrDefault(key) != shown.GetValueOrDefault(key)))
        {
            superseded.Show(key, held.TryGetValue(key, out VolumeCondition? hold) ? [([hold.Reason], 1)] : []);
            volumes.Add(key);
        }

        shown = held;
    }

    private VolumeCondition Condition(bool? holds, string reason, string message) =>
        new() { Type = Type, Status = holds?.ToString() ?? "Unknown", Reason = reason, Message = message };

    /// <summary>The times are monotonic. That of a result is the start of its call.</summary>
    private sealed class Look(string repository)
    {
        public string Repository => repository;

        public Task Running { get; set; } = Task.CompletedTask;

        public long? BegunAt { get; set; }

        public long NotedAt { get; set; } = long.MinValue;

        public Promotion[]? Noted { get; set; }

        public string? Failure { get; set; }
    }
}
