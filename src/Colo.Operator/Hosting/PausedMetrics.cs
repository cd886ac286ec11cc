using System.Text;

namespace Colo.Operator.Hosting;

/// <summary>A paused leader updates no series of an object. In the alerts, those would contradict the series of its successor.</summary>
internal static class PausedMetrics
{
    /// <summary>The first label of each object's series.</summary>
    private const string ObjectLabel = "{namespace=\"";

    public static byte[] WithoutObjects(byte[] exposition) => Encoding.UTF8.GetBytes(string.Join(
        '\n', Encoding.UTF8.GetString(exposition).Split('\n').Where(line => !line.Contains(ObjectLabel, StringComparison.Ordinal))));
}
