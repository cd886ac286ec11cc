using Colo.Testing;

namespace Colo.Cluster.Lab;

/// <summary>Kubernetes' snapshot-controller and its CRDs, if COLO_SNAPSHOTTER names their folder. Otherwise it does nothing.</summary>
internal sealed class SnapshotController(KubeCluster cluster) : IAsyncDisposable
{
    private static readonly string Folder = Environment.GetEnvironmentVariable("COLO_SNAPSHOTTER") ?? "";

    private RunningTool? process;

    public static bool IsAvailable => Folder.Length > 0;

    /// <summary>Call it again for a new cluster.</summary>
    public async Task InstallAsync()
    {
        if (!IsAvailable)
        {
            return;
        }

        await StopAsync();
        string[] files = [.. Directory.GetFiles(Path.Combine(Folder, "crds"), "*.k8s.io_*.yaml").Select(file => $"--filename={file}")];
        await cluster.Kubectl.OutputAsync(["apply", "--server-side", .. files]);
        await cluster.Kubectl.OutputAsync(["wait", "--for=condition=Established", .. files]);
        process = RunningTool.Start(Path.Combine(Folder, "snapshot-controller"), [$"--kubeconfig={ClusterSettings.Kubeconfig}"]);
    }

    /// <summary>Deletes its objects while it can still remove their finalizers. The CRDs stay.</summary>
    public async ValueTask DisposeAsync()
    {
        try
        {
            if (process is not null)
            {
                await cluster.Kubectl.RunAsync("delete", "volumesnapshots,volumesnapshotcontents", "--all", "--timeout=60s");
            }
        }
        finally
        {
            await StopAsync();
        }
    }

    private ValueTask StopAsync() => process?.DisposeAsync() ?? ValueTask.CompletedTask;
}
