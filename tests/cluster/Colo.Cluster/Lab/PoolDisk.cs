namespace Colo.Cluster.Lab;

/// <summary>A disk of its own for a node's pool, so that the pool can fail while the node keeps running.</summary>
internal sealed class PoolDisk(KubeCluster cluster, Node node) : IAsyncDisposable
{
    private const string Pool = "/var/lib/colo/default";
    private const string Image = "/var/tmp/pool.img";
    private const string Accept = $"touch {Pool}/accept-pool";
    private const string CopyId = $"[ ! -e .agent-id ] || cp -a .agent-id {Pool}";

    private bool isMounted;

    /// <summary>The pool must hold no replicas. The agent's ID is copied to the disk.</summary>
    public async Task MountAsync()
    {
        await RunAsync($"truncate --size 8G {Image}; mkfs.xfs -qf {Image}; cd {Pool}; mount -o loop {Image} {Pool}; {CopyId}");
        isMounted = true;

        // An earlier scenario may have left an orphan in the pool.
        await RunAsync(Accept);
        await RestartAgentAsync();

        // The pod is Ready before the operator has connected to it. A volume would then be placed on another node.
        await Poll.UntilAsync($"the operator sees the disk of {node.Name}", async () =>
            (await cluster.Kubectl.JsonAsync("-n", ClusterSettings.Namespace, "get", "colonodes", node.Name))["status"] is var status
            && (bool?)status?["online"] == true && (long?)status["pools"]?.AsArray().FirstOrDefault()?["totalBytes"] is > 0 and <= 8L << 30
                ? null
                : $"{status}");
    }

    /// <summary>All writes block in the kernel while the action runs.</summary>
    public async Task WhileFrozenAsync(Func<Task> action)
    {
        await RunOnDiskAsync("fsfreeze --freeze");
        try
        {
            await action();
        }
        finally
        {
            await RunOnDiskAsync("fsfreeze --unfreeze");
        }
    }

    /// <summary>Every access fails while the action runs. Afterwards the pool is empty, as with a new disk.</summary>
    public async Task WhileDeadAsync(Func<Task> action)
    {
        await FailAsync();
        try
        {
            await action();
        }
        finally
        {
            await DisposeAsync();
        }
    }

    public Task FailAsync() => RunOnDiskAsync("xfs_io -x -c shutdown");

    /// <summary>Mounts an empty disk under the running agent.</summary>
    public Task ReplaceAsync() => RunAsync(
        $"umount --lazy {Pool}; rm {Image}; truncate --size 8G {Image}; mkfs.xfs -qf {Image}; mount -o loop {Image} {Pool}; {Accept}");

    /// <summary>Takes all free space but a few mebibytes. XFS refuses an allocation that leaves so little, so the end is written.</summary>
    public Task FillAsync() => RunAsync(
        $"mountpoint {Pool}; cd {Pool}; fallocate --length $(($(df -m --output=avail . | tail -n 1) - 64))M filler; "
        + "cat /dev/zero >>filler || truncate --size -4M filler");

    public Task MakeRoomAsync() => RunAsync($"rm {Pool}/filler");

    /// <summary>Returns when the agent runs in a new container, which has the node's current mounts.</summary>
    public async Task RestartAgentAsync()
    {
        Pod agent = (await cluster.PodsAsync("agent")).Single(pod => pod.Node == node.Name);
        await cluster.Kubectl.OutputAsync("-n", ClusterSettings.Namespace, "delete", "pod", agent.Name);
        await Poll.UntilAsync($"the agent of {node.Name} runs", async () => await node.PidsAsync("colo-agent.dll") is [] ? "no" : null);
    }

    public async ValueTask DisposeAsync()
    {
        if (isMounted)
        {
            isMounted = false;
            await RunAsync($"umount --lazy {Pool}; rm {Image}; {Accept}");
            await RestartAgentAsync();
        }
    }

    /// <summary>Without the mount, the command would hit this machine's own file system.</summary>
    private Task<string> RunOnDiskAsync(string command) => RunAsync($"mountpoint {Pool}; {command} {Pool}");

    private Task<string> RunAsync(string script) => ClusterSettings.ScriptAsync("node.sh", "sh", node.Name, "sh", "-ec", script);
}
