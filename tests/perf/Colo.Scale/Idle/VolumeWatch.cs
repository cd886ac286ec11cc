using System.Diagnostics;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Scale.Idle;

internal sealed record WatchedVolume(string Uid, string Phase, string Primary, string SecondaryState, string Name);

/// <summary>Follows the volumes with one watch. Polling their list would take the API server's time from the operator.</summary>
internal sealed class VolumeWatch(RunningTool kubectl) : IAsyncDisposable
{
    /// <summary>Only detects hangs.</summary>
    private static readonly TimeSpan Bound = TimeSpan.FromMinutes(10);
    private static readonly TimeSpan Resolution = TimeSpan.FromMilliseconds(100);

    public IEnumerable<WatchedVolume> Volumes => Enumerable.Reverse(kubectl.Output.Split('\n')[..^1])
        .Select(line => line.Split(','))
        .Select(fields => new WatchedVolume(fields[0], fields[1], fields[2], fields[3], fields[4]))
        .DistinctBy(volume => volume.Uid, StringComparer.Ordinal);

    public static async Task<VolumeWatch> StartAsync(ColoCluster cluster) => new(RunningTool.Start(
        await KubePrograms.PathOfAsync("kubectl"),
        [
            "--kubeconfig", cluster.Server.AdminKubeconfig, "--cache-dir", cluster.File("cache"), "--namespace", cluster.Namespace,
            "get", "replicatedvolumes", "--watch", "--output",
            """jsonpath={.metadata.uid},{.status.phase},{.status.currentPrimary},{.status.secondaryState},{.metadata.name}{"\n"}""",
        ]));

    public async Task WaitAsync(int count, Func<WatchedVolume, bool> condition, CancellationToken token)
    {
        long start = Stopwatch.GetTimestamp();
        while (Volumes.Count(condition) < count)
        {
            if (kubectl.Process.HasExited || Stopwatch.GetElapsedTime(start) > Bound)
            {
                throw new TimeoutException($"gave up waiting for {Volumes.FirstOrDefault(v => !condition(v))}. {kubectl.Error}");
            }

            await Task.Delay(Resolution, token);
        }
    }

    public ValueTask DisposeAsync() => kubectl.DisposeAsync();
}
