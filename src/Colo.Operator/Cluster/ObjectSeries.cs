using Colo.Kubernetes;
using Prometheus;

namespace Colo.Operator.Cluster;

/// <summary>A gauge whose first labels are an object's namespace and name, and whose other labels change. Thread-safe.</summary>
internal sealed class ObjectSeries(Gauge gauge)
{
    private readonly Dictionary<ObjectKey, Gauge.Child[]> shown = [];
    private readonly Lock guard = new();

    /// <summary>Replaces all series of the object.</summary>
    public void Show(ObjectKey key, params IEnumerable<(string[] Labels, double Value)> series)
    {
        lock (guard)
        {
            List<Gauge.Child> current = [];
            foreach ((string[] labels, double value) in series)
            {
                current.Add(gauge.WithLabels([key.Namespace, key.Name, .. labels]));
                current[^1].Set(value);
            }

            shown.Remove(key, out Gauge.Child[]? former);
            foreach (Gauge.Child outdated in (former ?? []).Except(current))
            {
                outdated.Remove();
            }

            if (current.Count > 0)
            {
                shown[key] = [.. current];
            }
        }
    }

    /// <summary>For a gauge without other labels. Null removes the series.</summary>
    public void Set(ObjectKey key, double? value) => Show(key, value is { } known ? [([], known)] : []);
}
