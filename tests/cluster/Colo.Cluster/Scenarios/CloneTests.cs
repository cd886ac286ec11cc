using System.Diagnostics;
using Colo.Cluster.Lab;

namespace Colo.Cluster.Scenarios;

public sealed class CloneTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public async Task Claim_cloned_from_another_claim()
    {
        Claim source = await ClaimAsync(
            "head -c 32M /dev/urandom >/data/file; cd /data; sha256sum file >sum; echo written; exec sleep infinity");
        await LoggedAsync(source, "written");

        Claim clone = new(Cluster, source.Name + "-clone");
        try
        {
            long start = Stopwatch.GetTimestamp();
            await clone.ApplyAsync("cd /data; sha256sum --check sum; exec sleep infinity", source: source);
            await LoggedAsync(clone, "file: OK");
            Measurements.Add("request to a checked clone of a claim in use", Stopwatch.GetElapsedTime(start));
        }
        finally
        {
            // The check for leftovers fails while any claim is mounted.
            await Cluster.Kubectl.OutputAsync("scale", "statefulset", source.Name, "--replicas=0");
            await clone.DisposeAsync();
        }
    }

    private Task LoggedAsync(Claim claim, string text) => Poll.UntilAsync($"{claim.Pod} prints {text}", async () =>
        await Cluster.Kubectl.RunAsync("logs", claim.Pod) is var log && log.Output.Contains(text, StringComparison.Ordinal)
            ? null
            : log.Output + log.Error);
}
