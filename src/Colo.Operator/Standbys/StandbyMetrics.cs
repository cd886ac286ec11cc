using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Prometheus;

namespace Colo.Operator.Standbys;

/// <summary>Exports the statuses of the Standbys, so a new leader exports the same values.</summary>
internal sealed class StandbyMetrics(StandbyWatch standbys, CollectorRegistry registry, TimeProvider time) : IControllerSource, IReconciler
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(5);

    private readonly StandbySeries series = new(registry);

    public IEnumerable<ControllerDefinition> DefineControllers() => [ControllerDefinition.OfPasses("standbymetrics", this, Interval)];

    public ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        series.Show([.. standbys.Informer.List().Select(standby => standby.Value)], time.GetUtcNow());
        return ValueTask.FromResult(ReconcileResult.After(Interval));
    }
}

/// <summary>Only followed workloads have series, so a promotion ends their alerts.</summary>
internal sealed class StandbySeries
{
    private readonly ObjectMetrics metrics;
    private readonly ObjectSeries ready;
    private readonly ObjectSeries maxAge;
    private readonly ObjectSeries applied;
    private readonly ObjectSeries proven;
    private readonly ObjectSeries handedOver;
    private readonly ObjectSeries blocked;
    private readonly ObjectSeries drillFailed;
    private readonly ObjectSeries drillExcluded;
    private ObjectKey[] shown = [];

    public StandbySeries(CollectorRegistry registry)
    {
        metrics = new(registry, "standby");
        ready = metrics.Gauge("colo_standby_ready", "1 if the condition Ready is True for the present spec");
        maxAge = metrics.Gauge("colo_standby_max_age_seconds", "age above which an applied state is too old");
        applied = metrics.Gauge(
            "colo_standby_applied_timestamp_seconds", "time of the newest state that this cluster holds. Absent without one", "workload");
        proven = metrics.Gauge(
            "colo_standby_proven_timestamp_seconds", "time of the newest state that has passed a drill. Absent without one", "workload");
        handedOver = metrics.Gauge("colo_standby_handed_over", "1 if the applied state is final, so that its age is no loss", "workload");
        blocked = metrics.Gauge("colo_standby_blocked", "1 if the VM or claim cannot be promoted until you act", "workload");
        drillFailed = metrics.Gauge("colo_standby_drill_failed", "1 if the last drill of the VM or claim has failed", "workload");
        drillExcluded = metrics.Gauge("colo_standby_drill_excluded", "1 if spec.drill.exclude names it. Otherwise absent", "workload");
    }

    /// <summary>Replaces all series.</summary>
    public void Show(IReadOnlyList<Standby> all, DateTimeOffset now)
    {
        ObjectKey[] keys = [.. all.Select(KeyOf)];
        foreach (ObjectKey gone in shown.Except(keys))
        {
            metrics.Forget(gone);
        }

        shown = keys;
        foreach (Standby standby in all)
        {
            Show(standby, now);
        }
    }

    private void Show(Standby standby, DateTimeOffset now)
    {
        (ObjectKey key, StandbyStatus status) = (KeyOf(standby), standby.Status ?? new());
        bool isReady = status.ObservedGeneration == standby.Metadata.Generation
            && status.Conditions.Any(condition => condition is { Type: ConditionType.Ready, Status: "True" });
        ready.Set(key, isReady ? 1 : 0);
        maxAge.Set(key, standby.Spec.MaxAge.Value.TotalSeconds);

        ILookup<string, DrillResult> drills = (status.Drill?.Results ?? []).ToLookup(result => result.Workload, StringComparer.Ordinal);
        applied.Show(key, Each(workload => Seconds(workload.AppliedTime)));
        proven.Show(key, Each(workload => Seconds(drills[workload.Id].Max(result => result.ProvenTime))));
        handedOver.Show(key, Each(workload => workload.HandedOver == true ? 1 : 0));
        blocked.Show(key, Each(workload => workload.Phase == WorkloadPhase.Blocked ? 1 : 0));
        drillFailed.Show(key, Each(workload => drills[workload.Id].Any(result => result.Reason is not null) ? 1 : 0));
        drillExcluded.Show(key, Each(workload => standby.Spec.Drill.Covers(workload.Id) ? null : 1));

        IEnumerable<(string[], double)> Each(Func<StandbyWorkload, double?> valueOf) =>
            from workload in status.Workloads
            let value = workload.IsFollowed ? valueOf(workload) : null
            where value is not null
            select (new[] { workload.Id }, value.Value);

        // A time in the future would look fresh until it comes. The start of the epoch raises the alerts instead.
        double? Seconds(DateTimeOffset? time) => StoredTime.IsAhead(time, now) ? 0 : time?.ToUnixTimeSeconds();
    }

    private static ObjectKey KeyOf(Standby standby) => new(standby.Metadata.Namespace, standby.Metadata.Name);
}
