using System.Diagnostics;
using System.Globalization;

namespace Colo.Cluster.Lab;

/// <summary>Two clusters that run in turn. Disposing it returns to the first, and deletes the second.</summary>
internal sealed class Sites(KubeCluster cluster) : IAsyncDisposable
{
    private const string First = "first", Second = "second";

    private bool secondRuns;

    /// <summary>Cuts the power of the running site, and starts the other. The second begins without the chart.</summary>
    public async Task SwitchAsync()
    {
        await ClusterSettings.ScriptAsync("site.sh", secondRuns ? [Second, First] : [First, Second]);
        secondRuns = !secondRuns;
    }

    /// <summary>Switches to a site that has run before. Its objects are from before its outage, until their owners have started.</summary>
    public async Task ReturnAsync()
    {
        (long start, DateTimeOffset powerOn) = (Stopwatch.GetTimestamp(), DateTimeOffset.UtcNow);
        await SwitchAsync();
        await Poll.UntilAsync(
            "an operator leads again",
            async () => await KubeCluster.RunAsync("kubectl", "get", "lease", "colo-operator", "-o", "jsonpath={.spec.renewTime}")
                is var time && DateTimeOffset.Parse(time, CultureInfo.InvariantCulture) > powerOn ? null : time,
            2 * Poll.StepTimeout);
        await cluster.HealthyAsync();
        Measurements.Add($"the {(secondRuns ? Second : First)} site returned in", Stopwatch.GetElapsedTime(start));
    }

    public async ValueTask DisposeAsync()
    {
        await (secondRuns ? ReturnAsync() : Task.CompletedTask);
        string stored = Path.Combine(ClusterSettings.State, "sites");
        if (Directory.Exists(stored))
        {
            Directory.Delete(stored, recursive: true);
        }
    }
}
