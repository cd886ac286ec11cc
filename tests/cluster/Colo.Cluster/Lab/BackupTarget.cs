using Colo.Testing;

namespace Colo.Cluster.Lab;

/// <summary>A bucket, its password, and the task pages that use them. Disposing it deletes all snapshots and removes the target.</summary>
internal sealed class BackupTarget : IAsyncDisposable
{
    public const string Name = "offsite";

    private const string SetUp = "set-up-a-backup-target.md";

    private readonly Bucket bucket = new();
    private readonly TempDirectory directory = new();

    /// <summary>The values of the release without the target.</summary>
    public string Values => directory.File("values.yaml");

    public string Restored => directory.File("restored");

    public async Task StartAsync()
    {
        await SaveValuesAsync();
        await bucket.StartAsync();
    }

    /// <summary>A target on a filesystem needs only this.</summary>
    public async Task SaveValuesAsync() =>
        await File.WriteAllTextAsync(Values, await KubeCluster.RunAsync("helm", "get", "values", ClusterSettings.Release, "-o", "yaml"));

    public async Task AddAsync(KubeCluster cluster)
    {
        await RunAsync(SetUp, "Add the target");
        await cluster.HealthyAsync();
        await RunAsync(SetUp, "Check the target");
    }

    public async Task ReplaceClusterAsync(KubeCluster cluster)
    {
        await ClusterSettings.ScriptAsync("reset.sh", "--with-disks");
        cluster.Nodes.ShouldAllBe(node => !Directory.Exists(node.OnDisk("/var/lib/colo")));
        await InstallAsync(cluster);
    }

    /// <summary>Installs the release without the target in a new cluster.</summary>
    public async Task InstallAsync(KubeCluster cluster)
    {
        // A node with a new disk first imports its images.
        await Poll.UntilAsync(
            "all nodes have joined",
            async () => (await cluster.Kubectl.JsonAsync("get", "nodes"))["items"]!.AsArray().Count < cluster.Nodes.Count ? "no" : null,
            3 * Poll.StepTimeout);
        await KubeCluster.RunAsync(
            "helm", "install", ClusterSettings.Release, ClusterSettings.Chart, "--create-namespace", "-f", Values);
        await cluster.HealthyAsync();
    }

    public Task DamageAsync() => bucket.DamageAsync();

    public Task HangDuringAsync(Func<Task> work) => bucket.HangDuringAsync(work);

    /// <summary>Runs the commands below a heading of a page in docs/tasks.</summary>
    public Task<string> RunAsync(string page, string heading, params string[] variables) => new PageSections(
        page,
        [
            $"TARGET={Name}", $"CHART={ClusterSettings.Chart}", "NAMESPACE=default", $"PASSWORD_FILE={directory.File("password")}",
            $"BUCKET={Bucket.Name}", $"ENDPOINT={Bucket.Endpoint}", $"REGION={Bucket.Region}",
            $"AWS_ACCESS_KEY_ID={Bucket.AccessKey}", $"AWS_SECRET_ACCESS_KEY={bucket.SecretKey}", .. variables,
        ]).RunAsync(heading);

    /// <param name="reference">REPOSITORY/ID.</param>
    public async Task<string> ResticAsync(string heading, string reference) => await RunAsync(
        "restore-with-restic.md",
        heading,
        $"PATH={Path.GetDirectoryName(await ClusterSettings.ToolAsync("restic"))}:{Environment.GetEnvironmentVariable("PATH")}",
        $"RESTIC_REPOSITORY=s3:{Bucket.Endpoint}/{Bucket.Name}/{Path.GetDirectoryName(reference)}",
        $"RESTIC_PASSWORD_FILE={directory.File("password")}",
        $"RESTIC_CACHE_DIR={directory.File("cache")}",
        "NO_PROXY=*",
        $"ID={Path.GetFileName(reference)}",
        $"FOLDER={Restored}");

    public async ValueTask DisposeAsync()
    {
        try
        {
            foreach (string home in new[] { "default", ClusterSettings.Namespace })
            {
                await KubeCluster.RunAsync("kubectl", "delete", "replicatedvolumesnapshots", "-n", home, "--all", "--timeout=90s");
            }

            await KubeCluster.RunAsync("helm", "upgrade", ClusterSettings.Release, ClusterSettings.Chart, "-f", Values);
            await KubeCluster.RunAsync("kubectl", "delete", "secret", $"backup-{Name}", "--ignore-not-found");
            await KubeCluster.RunAsync("kubectl", "rollout", "status", $"deployment/{ClusterSettings.Release}");
        }
        finally
        {
            await bucket.DisposeAsync();
            directory.Dispose();
        }
    }
}
