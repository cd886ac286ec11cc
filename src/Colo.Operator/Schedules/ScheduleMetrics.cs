using Colo.Kubernetes;
using Prometheus;

namespace Colo.Operator.Schedules;

internal sealed class ScheduleMetrics(CollectorRegistry registry)
{
    private readonly Gauge overdue = Prometheus.Metrics.WithCustomRegistry(registry).CreateGauge(
        "colo_snapshot_schedule_overdue_seconds", "how long ago the oldest due run without a ready snapshot was due, else 0",
        "namespace", "schedule");

    public void Observe(ObjectKey schedule, TimeSpan late) => overdue.WithLabels(schedule.Namespace, schedule.Name).Set(late.TotalSeconds);

    public void Forget(ObjectKey schedule) => overdue.RemoveLabelled(schedule.Namespace, schedule.Name);
}
