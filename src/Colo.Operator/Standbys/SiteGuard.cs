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
    /// <summary>Annotation on a volume. If you set it to <c>true</c>, VMs and pods start although another cluster may run them.</summary>
    public const string IgnoreAnnotation = "colo.dev/ignore-promotion";

    private const int LooksOfTarget = 8;
    private static readonly TimeSpan LookInterval = TimeSpan.FromMinutes(1), OutageRecheck = TimeSpan.FromSeconds(1);

    private readonly ConcurrentDictionary<(ObjectKey Volume, string Target), Look> looks = new();
    private readonly ConcurrentDictionary<string, SemaphoreSlim> slots = new(StringComparer.Ordinal);

    /// <summary>What the last reconcile of each volume has obeyed. A demotion waits for that in the status.</summary>
    private readonly ConcurrentDictionary<ObjectKey, VolumeCondition> obeyed = new();

    private readonly ObjectSeries superseded = new ObjectMetrics(registry, "volume").Gauge(
        "colo_volume_superseded", "1 if no VM or pod may start with the volume, because another cluster may run it", "reason");

    private Dictionary<ObjectKey, VolumeCondition> shown = [];

    public string Type => ConditionType.Superseded;

    public IEnumerable<ControllerDefinition> DefineControllers() =>
        targets.All.Count == 0 ? [] : [ControllerDefinition.OfPasses("siteguard", this, OutageRecheck)];

    public string? HoldOf(ObjectKey volume) => cluster.Volume(volume) is { } found ? Judge(found)?.Message : null;

    public ValueTask<ReconcileRequest> AddAsync(ReconcileRequest request, VolumeSession session, CancellationToken token)
    {
        VolumeCondition? hold = Judge(session.Volume);
        if (hold is null || (hold.Reason == ConditionReason.Unchecked && !outage.IsCurrent))
        {
            obeyed.TryRemove(session.Volume.Key, out _);
        }
        else
        {
            obeyed[session.Volume.Key] = hold;
        }

        return new(request with { SiteHold = hold?.Message });
    }

    public VolumeCondition? Of(ObjectKey volume, VolumeCondition? before, ReplicatedVolumeStatus status) =>
        obeyed.GetValueOrDefault(volume) ?? (before is null ? null : Condition("False", ConditionReason.AsExpected, ""));

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        await snapshots.Synced.WaitAsync(token);
        Dictionary<(ObjectKey, string), Resource<ReplicatedVolume>> wanted = cluster.Volumes.Where(volume => volume.Holder() is null)
            .SelectMany(volume => TargetsOf(volume).Select(target => KeyValuePair.Create((volume.Key, target), volume))).ToDictionary();
        bool isChecked = outage.UncheckedSince is not null && wanted.Keys.All(IsChecked);
        await (outage.IsDue || isChecked ? outage.RenewAsync(isChecked, token) : Task.CompletedTask);
        looks.RemoveWhere(look => wanted.GetValueOrDefault(look.Key)?.Repository() != look.Value.Repository);
        obeyed.RemoveWhere(entry => cluster.Volume(entry.Key) is null);
        foreach (((ObjectKey Volume, string Target) place, Resource<ReplicatedVolume> volume) in wanted)
        {
            Look look = looks.GetOrAdd(place, _ => new(volume.Repository()));
            if (look.Running.IsCompleted
                && (!IsChecked(place) || look.BegunAt is not { } begun || time.GetElapsedTime(begun) > LookInterval))
            {
                look.Running = LookAsync(look, targets.Find(place.Target)!, place.Volume, token);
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
                "False", ConditionReason.Standby, $"the volume {volume.Key.Name} waits until the Standby {standby} is promoted");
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
                "True",
                ConditionReason.PromotedElsewhere,
                "another cluster has taken this workload over. To follow that cluster, apply a Standby here and run `kubectl colo standby "
                + "demote`. To start a second instance here, run: "
                + $"kubectl -n {volume.Key.Namespace} annotate rvol {volume.Key.Name} {IgnoreAnnotation}=true");
        }

        return names.FirstOrDefault(target => !outage.IsCurrent || !IsChecked((volume.Key, target))) is { } unread
            ? Condition(
                "Unknown",
                ConditionReason.Unchecked,
                $"the site has had an outage, and a standby may have taken over. The backup target {unread} has not been read since"
                + $"{(looks.GetValueOrDefault((volume.Key, unread))?.Failure is { } failure ? $" ({failure})" : "")}. "
                + $"If no standby was promoted, an administrator can run: {outage.Overrule}")
            : null;
    }

    private string[] TargetsOf(Resource<ReplicatedVolume> volume) =>
    [
        .. snapshots.OfVolume(volume.Key).Select(snapshot => snapshot.Value.Status?.Backup)
            .Where(backup => backup is { Reference: not null } && targets.Find(backup.Target) is not null)
            .Select(backup => backup!.Target!).Distinct(StringComparer.Ordinal),
    ];

    private bool IsChecked((ObjectKey Volume, string Target) place) =>
        outage.UncheckedSince is not { } since || looks.GetValueOrDefault(place)?.NotedAt >= since;

    private async Task LookAsync(Look look, BackupConnection target, ObjectKey volume, CancellationToken token)
    {
        long begun = (look.BegunAt = time.GetTimestamp()).Value;
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(slots.GetOrAdd(target.Target, _ => new(LooksOfTarget)), token);
        PromoteBackupReply reply = await target.PromoteAsync(new() { Repository = look.Repository }, CancellationToken.None);
        string? before = HoldOf(volume);
        look.Failure = reply.Failure?.Reason;
        if (reply.Failure is null)
        {
            look.Noted = Promotion.ParseAll(reply.Promotions);
            look.NotedAt = begun;
        }

        if (HoldOf(volume) != before)
        {
            volumes.Add(volume);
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

    private VolumeCondition Condition(string status, string reason, string message) =>
        new() { Type = Type, Status = status, Reason = reason, Message = message };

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
