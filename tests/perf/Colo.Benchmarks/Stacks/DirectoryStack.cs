using Colo.Benchmarks.Load;
using Colo.CsiNode.Tests;
using Colo.Testing.Qemu;

namespace Colo.Benchmarks.Stacks;

/// <summary>A directory for fio's file and a database: on a claim with ext4, or directly on the disk.</summary>
internal sealed class DirectoryStack : IProtectedStack
{
    private readonly string directory;
    private readonly (AgentCluster Nodes, Claim Claim)? pod;
    private Postgres? database;

    private DirectoryStack(string directory, long lengthBytes, (AgentCluster, Claim)? pod)
    {
        (this.directory, this.pod) = (directory, pod);

        // fio would recreate a file that is too short for the next job.
        RawDisk.CreateIfMissing(DataFile, lengthBytes);
    }

    public string Name => pod is null ? "local" : StackRecipes.Ours;

    public IReadOnlyList<string> FioTarget => FioTargetOf(DataFile);

    public IReadOnlyList<int> ServerPids => pod is var (nodes, _) ? [nodes.Agent.Pid, nodes.Cluster["b"].Pid] : [];

    public Postgres Database => database ?? throw new InvalidOperationException("the database is not started");

    /// <summary>A process whose mount namespace has the directory.</summary>
    private int MountsPid => pod?.Nodes.Node.ToolsPid ?? Environment.ProcessId;

    private string DataFile => $"/proc/{MountsPid}/root{directory}/data";

    public static IReadOnlyList<string> FioTargetOf(string file) =>
        ["--ioengine=libaio", "--direct=1", "--filename=" + file.Replace(":", @"\:", StringComparison.Ordinal)];

    public static DirectoryStack OnLocalDisk(StackPlace place) => new(place.Directory, place.LengthBytes, null);

    public static async Task<DirectoryStack> OnClaimAsync(StackPlace place) =>
        await OnClaimAsync(place, await MutualTls.CreateAsync(place));

    public static async Task<DirectoryStack> OnClaimAsync(StackPlace place, MutualTls tls)
    {
        AgentCluster nodes = new()
        {
            PoolsDirectory = place.Directory,
            AgentArguments = tls.AgentArguments,
            OperatorArguments = tls.OperatorArguments,
        };
        try
        {
            await nodes.InitializeAsync();
            Claim claim = await nodes.CreateAsync("ext4", mebibytes: place.LengthBytes >> 20);
            await MutualTls.CheckRequiredAsync(nodes.Cluster["b"].ReplicationAddress);
            await claim.StartPodAsync();
            return new(claim.Target(), place.LengthBytes, (nodes, claim));
        }
        catch
        {
            await nodes.DisposeAsync();
            throw;
        }
    }

    public async Task<DirectoryStack> WithDatabaseAsync()
    {
        if (database is null)
        {
            database = new();
            await database.StartAsync(MountsPid, directory);
        }

        return this;
    }

    /// <summary>Runs the load while the claim has a new snapshot. The operator deletes it afterwards.</summary>
    public async Task<T> WithSnapshotAsync<T>(Func<Task<T>> load)
    {
        await TakeSnapshotAsync("measured");
        T result = await load();
        await DeleteSnapshotAsync("measured");
        return result;
    }

    /// <summary>Waits until both copies have it, and until its backup is complete if it has a target.</summary>
    public async Task TakeSnapshotAsync(string name, string? target = null)
    {
        (AgentCluster nodes, Claim claim) = pod ?? throw new InvalidOperationException("only a claim has snapshots");
        await nodes.Cluster.Admin.ApplyAsync($$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolumeSnapshot
            metadata: {name: {{name}}, namespace: {{nodes.Cluster.Namespace}}}
            spec: {volume: {{claim.Name}}, backupTarget: {{target ?? "null"}}}
            """);
        await SnapshotCommandAsync(name, "wait", $"--for=condition={(target is null ? "Protected" : "Ready")}", "--timeout=55s");
    }

    public Task DeleteSnapshotAsync(string name) => SnapshotCommandAsync(name, "delete");

    private Task<string> SnapshotCommandAsync(string name, params string[] command) => pod!.Value.Nodes.Cluster.Admin.OutputAsync(
        [.. command, "--namespace", pod.Value.Nodes.Cluster.Namespace, $"replicatedvolumesnapshot/{name}"]);

    public async Task CheckProtectedAsync()
    {
        if (pod is var (nodes, claim))
        {
            (await nodes.Cluster.StatusAsync(claim.Name, "phase")).ShouldBe("Protected");
        }
    }

    public async ValueTask DisposeAsync()
    {
        await using AgentCluster? nodes = pod?.Nodes;
        await (database?.DisposeAsync() ?? ValueTask.CompletedTask);

        // Ctrl-C also stops the agent.
        if (pod is ({ Agent.HasExited: false }, var claim))
        {
            await claim.StopPodAsync();
        }
    }
}
