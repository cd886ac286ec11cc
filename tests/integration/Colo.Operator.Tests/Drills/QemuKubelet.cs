using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Operator.Tests.Drills;

/// <summary>Runs the pods of a cluster's VMs as a real keeper and a real QEMU on this machine.</summary>
internal sealed class QemuKubelet : IAsyncDisposable
{
    private readonly Dictionary<string, RunningTool[]> containers = new(StringComparer.Ordinal);
    private readonly CancellationTokenSource end = new();
    private readonly ColoCluster cluster;
    private readonly Task running;

    public QemuKubelet(ColoCluster cluster)
    {
        this.cluster = cluster;
        running = RunAsync();
    }

    /// <summary>The manifest of the pod that has started last.</summary>
    public JsonNode? LastPod { get; private set; }

    private string Pods => $"/api/v1/namespaces/{cluster.Namespace}/pods";

    public async ValueTask DisposeAsync()
    {
        await end.CancelAsync();
        await running;
        foreach (string pod in containers.Keys.ToList())
        {
            await KillAsync(pod);
        }

        end.Dispose();
    }

    private async Task RunAsync()
    {
        string qemu = (await Tool.RunAsync(Path.Combine(Built.Repository, "eng/qemu.sh"), [], TimeSpan.FromMinutes(10))).EnsureSuccess();
        while (!end.IsCancellationRequested)
        {
            KubeAnswer list = await cluster.Server.SendAsync(HttpMethod.Get, $"{Pods}?labelSelector=colo.dev/vm-uid");
            foreach (JsonNode pod in list.Body["items"]!.AsArray().OfType<JsonNode>())
            {
                string name = (string)pod["metadata"]!["name"]!;
                if (pod["metadata"]!["deletionTimestamp"] is not null)
                {
                    await KillAsync(name);
                    await cluster.Server.SendAsync(HttpMethod.Delete, $"{Pods}/{name}?gracePeriodSeconds=0");
                }
                else if (!containers.ContainsKey(name))
                {
                    (containers[name], LastPod) = (Start(pod, qemu.Trim()), pod);
                }
            }

            await Task.Delay(TimeSpan.FromMilliseconds(200), end.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private RunningTool[] Start(JsonNode pod, string qemu)
    {
        string sockets = cluster.Agents.Values.Single(agent => agent.Node == (string?)pod["spec"]!["nodeName"]).SocketDirectory;
        Dictionary<string, string> options = pod["spec"]!["initContainers"]![0]!["args"]!.AsArray().Chunk(2)
            .ToDictionary(pair => (string)pair[0]!, pair => (string)pair[1]!, StringComparer.Ordinal);
        (options["--socket-directory"], options["--address"], options["--qemu"]) = (sockets, "127.0.0.1", qemu);
        VmDirectory directory = new(sockets, options["--vm-uid"], long.Parse(options["--token"], provider: null));
        Directory.CreateDirectory(directory.Qemu);
        return
        [
            RunningTool.Start("/bin/sh", ["-c", VmDirectory.QemuScript, "sh", directory.Qemu]),
            RunningTool.Start(
                Built.Program("Colo.VmKeeper", "colo-vm-keeper"), options.SelectMany(option => new[] { option.Key, option.Value })),
        ];
    }

    private async Task KillAsync(string pod)
    {
        foreach (RunningTool container in containers.Remove(pod, out RunningTool[]? started) ? started : [])
        {
            TestContext.Current.TestOutputHelper?.WriteLine($"---- {pod}\n{container.Output}{container.Error}");
            await container.DisposeAsync();
        }
    }
}
