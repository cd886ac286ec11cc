using Prometheus;

namespace Colo.Agent.Metrics;

/// <summary>The gauges that describe one kind of source. Each is defined once, with the way to read it.</summary>
internal sealed class GaugeTable<T>(MetricFactory make)
{
    private readonly List<(Gauge Gauge, Func<T, double?> ValueOf)> rows = [];

    /// <param name="valueOf">Null removes the sample.</param>
    public void CreateGauge(string name, string help, string[] labels, Func<T, double?> valueOf) =>
        rows.Add((make.CreateGauge(name, help, labels), valueOf));

    public void Copy(T source, params string[] labels)
    {
        foreach ((Gauge gauge, Func<T, double?> valueOf) in rows)
        {
            if (valueOf(source) is { } value)
            {
                gauge.WithLabels(labels).Set(value);
            }
            else
            {
                gauge.RemoveLabelled(labels);
            }
        }
    }

    public void Forget(params string[] labels) => rows.ForEach(row => row.Gauge.RemoveLabelled(labels));
}
