using Colo.Kubernetes;
using Prometheus;

namespace Colo.Operator.Cluster;

/// <summary>Creates metrics whose first labels are <c>namespace</c> and <paramref name="kind"/>, and forgets an object in all.</summary>
internal sealed class ObjectMetrics(CollectorRegistry registry, string kind)
{
    private readonly MetricFactory make = Prometheus.Metrics.WithCustomRegistry(registry);
    private readonly List<Action<ObjectKey>> removals = [];

    public ObjectSeries Gauge(string name, string help, params string[] moreLabels)
    {
        ObjectSeries series = new(make.CreateGauge(name, help, ["namespace", kind, .. moreLabels]));
        removals.Add(key => series.Show(key));
        return series;
    }

    public Counter Counter(string name, string help)
    {
        Counter counter = make.CreateCounter(name, help, "namespace", kind);
        removals.Add(key => counter.RemoveLabelled(key.Namespace, key.Name));
        return counter;
    }

    public void Forget(ObjectKey key) => removals.ForEach(remove => remove(key));
}
