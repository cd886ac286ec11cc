using System.Diagnostics;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Cluster.Lab;

/// <summary>Starts each scenario on a healthy cluster, collects diagnostics if it fails, and deletes its volumes.</summary>
public abstract class Scenario(KubeCluster cluster) : IAsyncLifetime
{
    private readonly List<IAsyncDisposable> volumes = [];
    private readonly Dictionary<Node, PoolDisk> disks = [];

    protected KubeCluster Cluster => cluster;

    public async ValueTask InitializeAsync()
    {
        await cluster.HealthyAsync();
        await cluster.DeleteOrphansAsync();
    }

    public async ValueTask DisposeAsync()
    {
        if (TestContext.Current.TestState?.Result == TestResult.Failed)
        {
            await FailureDump.CollectAsync();
        }

        // Repair the nodes first, because deleting a volume needs its agents.
        try
        {
            await cluster.HealthyAsync();
            foreach (IAsyncDisposable volume in volumes)
            {
                await volume.DisposeAsync();
            }
        }
        finally
        {
            await Task.WhenAll(disks.Values.Select(disk => disk.DisposeAsync().AsTask()));
        }

        GC.SuppressFinalize(this);
    }

    /// <summary>Disposes it with the scenario's volumes, in the order of their creation.</summary>
    internal T Own<T>(T part)
        where T : IAsyncDisposable
    {
        volumes.Add(part);
        return part;
    }

    /// <summary>Gives each node's pool a disk that can fail. Call it before the first volume is created.</summary>
    internal async Task<IReadOnlyDictionary<Node, PoolDisk>> PoolDisksAsync()
    {
        foreach (Node node in cluster.Nodes)
        {
            disks[node] = new(cluster, node);
            await disks[node].MountAsync();
        }

        await cluster.HealthyAsync();
        return disks;
    }

    /// <summary>Creates a protected volume of which only the secondary is on a disk that can fail.</summary>
    internal async Task<(Volume Volume, PoolDisk Disk)> VolumeWithSecondaryDiskAsync()
    {
        Node? leader = await cluster.LeaderAsync();
        Node[] others = [.. cluster.Nodes.Where(node => node != leader)];
        PoolDisk disk = disks[others[1]] = new(cluster, others[1]);
        await disk.MountAsync();
        await cluster.HealthyAsync();
        Volume volume = await Volume.ApplyAsync(cluster, others[0], others[1]);
        volumes.Add(volume);
        await volume.WaitProtectedAsync();
        return (volume, disk);
    }

    /// <summary>Creates a protected volume. Its primary shares a node with the leading operator only if requested.</summary>
    internal async Task<Volume> VolumeAsync(bool withLeader = false, string spec = "")
    {
        Node leader = await cluster.LeaderAsync() ?? throw new InvalidOperationException("no operator leads");
        Node[] others = [.. cluster.Nodes.Where(node => node != leader)];
        Volume volume = await Volume.ApplyAsync(cluster, withLeader ? leader : others[0], others[1], spec);
        volumes.Add(volume);
        await volume.WaitProtectedAsync();
        return volume;
    }

    internal async Task<Claim> ClaimAsync(string script, string volumeMode = "Filesystem", string storageClass = "colo", Node? node = null)
    {
        Claim claim = new(cluster, Measurements.ObjectName) { PreferredNode = node };
        volumes.Add(claim);
        await claim.ApplyAsync(script, volumeMode, storageClass);
        return claim;
    }

    /// <summary>Applies nothing yet. The leading operator runs on the VM's third node, or on its first if requested.</summary>
    internal async Task<Vm> VmAsync(bool withLeader = false)
    {
        Node leader = await cluster.LeaderAsync() ?? throw new InvalidOperationException("no operator leads");
        Node[] others = [.. cluster.Nodes.Where(node => node != leader)];
        Vm vm = new(cluster, withLeader ? leader : others[0], others[1]);
        volumes.Add(vm);
        return vm;
    }

    /// <summary>Injects a fault under load. The secondary's node must take over, and the old primary must stop acknowledging.</summary>
    /// <returns>The time from the old primary's last acknowledgement to the new primary's first.</returns>
    internal static async Task<TimeSpan> TakeoverAsync(GuestWriter old, GuestWriter successor, Func<Task> fault)
    {
        await old.WaitForWritesAsync(500);
        await fault();
        await successor.WaitForWritesAsync(500);
        return AssertNoOverlap(old, successor);
    }

    /// <summary>Asserts that the two primaries never acknowledged at the same time, and returns the gap.</summary>
    internal static TimeSpan AssertNoOverlap(GuestWriter old, GuestWriter successor)
    {
        old.LastAck!.Value.ShouldBeLessThan(successor.FirstAck!.Value, "two primaries acknowledged");
        return Stopwatch.GetElapsedTime(old.LastAck.Value, successor.FirstAck.Value);
    }
}

/// <summary>Saves the cluster's state after a failed scenario, before anything is repaired.</summary>
internal static class FailureDump
{
    public static async Task CollectAsync()
    {
        string folder = Path.Combine(ClusterSettings.Results, "failed", Measurements.Scenario);
        Directory.CreateDirectory(folder);
        string kubectl = await Colo.Testing.Kube.KubePrograms.PathOfAsync("kubectl");
        foreach ((string name, string[] arguments) in new (string, string[])[]
        {
            ("volumes.yaml", ["get", "rvol", "-A", "-o", "yaml"]),
            ("snapshots.yaml", ["get", "replicatedvolumesnapshots", "-A", "-o", "yaml"]),
            ("vms.yaml", ["get", "pvm", "-A", "-o", "yaml"]),
            ("events.txt", ["get", "events", "-A", "--sort-by=.metadata.creationTimestamp"]),
            ("pods.txt", ["get", "pods", "-A", "-o", "wide"]),
            ("nodes.txt", ["describe", "nodes"]),
            ("leases.yaml", ["-n", ClusterSettings.Namespace, "get", "leases", "-o", "yaml"]),
        })
        {
            ToolResult said = await Tool.RunAsync(
                kubectl, ["--kubeconfig", ClusterSettings.Kubeconfig, "--request-timeout=10s", .. arguments]);
            await File.WriteAllTextAsync(Path.Combine(folder, name), said.Output + said.Error);
        }

        // The nodes' disks also keep the logs of containers that have exited.
        await Tool.BashAsync(
            $"cd {ClusterSettings.State}/nodes && "
            + $"for node in *; do mkdir -p {folder}/$node && cp -rL $node/disk/var/log/pods/. {folder}/$node/; done");
        if (ClusterSettings.Machine is { } machine)
        {
            await Tool.BashAsync(
                $"{Built.Repository}/tests/cluster/node.sh sh {machine} sh -c 'tail -n 300 /var/log/pods/*/*/*; journalctl -n 500' "
                + $">{folder}/{machine}/logs.txt");
        }
    }
}
