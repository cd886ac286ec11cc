using Colo.Cluster.Lab;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>Runs the commands of restore-objects.md and uninstall.md in docs/tasks.</summary>
public sealed class RestoreTests(KubeCluster cluster) : Scenario(cluster)
{
    private const string Idle = "exec sleep infinity";

    private static readonly PageSections Uninstall = new("uninstall.md");

    private static string Backup => Path.Combine(ClusterSettings.State, "backup.json");

    private static string Values => Path.Combine(ClusterSettings.State, "values.yaml");

    [Fact]
    public async Task Restored_objects_find_their_files_and_cannot_be_deleted_by_accident()
    {
        (Claim claim, string volume) = await StoppedClaimAsync();
        await Restore().RunAsync("Save the objects");
        await LoseObjectsAsync(claim, volume);

        await Restore().RunAsync("Restore them");

        await HasItsFileAsync(claim);
        await IsRefusedAsync($"rvol/{volume}");
        await IsRefusedAsync($"namespace/{ClusterSettings.Namespace}");
    }

    [Fact]
    public async Task Restored_PersistentVolume_without_its_volume_is_adopted_by_one_command()
    {
        (Claim claim, string volume) = await StoppedClaimAsync();
        await File.WriteAllTextAsync(Backup, await Cluster.Kubectl.OutputAsync("get", $"pv/{volume}", $"pvc/{claim.Name}", "-o", "json"));
        await LoseObjectsAsync(claim, volume);
        await Cluster.Kubectl.OutputAsync("create", "-f", Backup);

        await Restore(ClusterSettings.Namespace, volume).RunAsync("Adopt the copies yourself");

        await HasItsFileAsync(claim);
    }

    [Fact]
    public async Task Restored_in_a_new_cluster_over_the_old_pools()
    {
        await using DatabaseClient client = new(Cluster.Nodes);
        Claim claim = await ClaimAsync(DatabaseClient.Server);
        await client.WaitForCommitsAsync();
        string workload = await Cluster.Kubectl.OutputAsync("get", "statefulset", claim.Name, "-o", "json");
        await Restore().RunAsync("Save the objects");
        Volume fromGit = await VolumeAsync();
        await using (GuestWriter guest = fromGit.WriterOn(fromGit.Primary))
        {
            await guest.WaitForWritesAsync(500);
        }

        await SaveValuesAsync();
        await ClusterSettings.ScriptAsync("reset.sh");
        await InstallAsync();
        await Restore().RunAsync("Restore them");
        (await Cluster.Kubectl.RunWithInputAsync(workload, "create", "-f", "-")).EnsureSuccess();
        await client.WaitForCommitsAsync();
        await client.VerifyAsync(await claim.NodeAsync());

        await Volume.ApplyAsync(Cluster, fromGit.Primary, fromGit.Secondary);
        await Restore("default", fromGit.Name).RunAsync("Adopt the copies yourself");
        await fromGit.VerifyAsync();

        string deleted = (await fromGit.ObjectAsync()).ToJsonString();
        await Cluster.Kubectl.OutputAsync("delete", "rvol", fromGit.Name);
        (await Cluster.Kubectl.RunWithInputAsync(deleted, "create", "-f", "-")).EnsureSuccess();
        await fromGit.WaitStatusAsync("phase", "Pending");
        await Restore("default", fromGit.Name).RunAsync("Start with an empty disk");
    }

    [Fact]
    public async Task Uninstalled_with_and_without_the_data()
    {
        (Claim claim, string volume) = await StoppedClaimAsync();
        await SaveValuesAsync();

        await HasItsFileAsync(claim);
        await Poll.UntilAsync("a node names the claim", async () => await UsersAsync() is "" ? "no user" : null);
        (await Should.ThrowAsync<InvalidOperationException>(() => Uninstall.RunAsync("Remove the software and keep the data")))
            .Message.ShouldContain($"the pods of the claim default/{claim.Name}");
        await claim.ScaleAsync(0);
        await Poll.UntilAsync("no volume is in use", async () => await UsersAsync() is { Length: > 0 } users ? users : null);

        await Uninstall.RunAsync("Remove the software and keep the data");
        await IsRefusedAsync($"namespace/{ClusterSettings.Namespace}");
        await InstallAsync();
        await HasItsFileAsync(claim);

        await SetPolicyAsync(volume, "Retain");
        await Cluster.Kubectl.OutputAsync("delete", "statefulset,pvc", claim.Name);
        await Uninstall.RunAsync("Delete the data");
        await claim.DisposeAsync();
        await Uninstall.RunAsync("Remove everything else");
        await InstallAsync();
    }

    private static PageSections Restore(string inNamespace = "", string volume = "") =>
        new("restore-objects.md", $"FILE={Backup}", $"NAMESPACE={inNamespace}", $"VOLUME={volume}");

    private static async Task SaveValuesAsync() =>
        await File.WriteAllTextAsync(Values, await KubeCluster.RunAsync("helm", "get", "values", ClusterSettings.Release, "-o", "yaml"));

    private static async Task<string> UsersAsync() =>
        (await KubeCluster.RunAsync("kubectl", "get", "colonodes", "-o", "jsonpath={.items[*].status.inUse}")).Trim('[', ']', ' ', '\n');

    private async Task InstallAsync()
    {
        await KubeCluster.RunAsync("helm", "install", ClusterSettings.Release, ClusterSettings.Chart, "--create-namespace", "-f", Values);
        await Cluster.HealthyAsync();
    }

    private async Task<(Claim Claim, string Volume)> StoppedClaimAsync()
    {
        Claim claim = await ClaimAsync(Idle);
        await claim.NodeAsync();
        await Cluster.Kubectl.OutputAsync("exec", claim.Pod, "--", "bash", "-ec", "echo kept >/data/file");
        await claim.ScaleAsync(0);
        await Poll.UntilAsync("it is unstaged", async () => await claim.FieldAsync("status.consumers") is { Length: > 2 } all ? all : null);
        return (claim, await claim.FieldAsync("metadata.name"));
    }

    private async Task HasItsFileAsync(Claim claim)
    {
        await claim.ScaleAsync(1);
        await claim.NodeAsync();
        (await Cluster.Kubectl.OutputAsync("exec", claim.Pod, "--", "cat", "/data/file")).Trim().ShouldBe("kept");
    }

    private async Task LoseObjectsAsync(Claim claim, string volume)
    {
        string operators = $"deployment/{ClusterSettings.Release}";
        await KubeCluster.RunAsync("kubectl", "scale", operators, "--replicas=0");
        try
        {
            await Poll.UntilAsync("no operator runs", async () => await Cluster.PodsAsync("operator") is [var pod, ..] ? pod.Name : null);
            await Uninstall.RunAsync("If the namespace stays Terminating");
            await Cluster.Kubectl.OutputAsync("delete", "pvc", claim.Name);
            await Cluster.Kubectl.OutputAsync("patch", "pv", volume, "--type=merge", "-p", """{"metadata": {"finalizers": null}}""");
            await KubeCluster.RunAsync("kubectl", "delete", $"rvol/{volume}", $"pv/{volume}");
        }
        finally
        {
            await KubeCluster.RunAsync("kubectl", "scale", operators, "--replicas=2");
        }

        await Cluster.HealthyAsync();
    }

    private Task<string> SetPolicyAsync(string volume, string policy) =>
        Cluster.Kubectl.OutputAsync("patch", "pv", volume, "-p", $"spec: {{persistentVolumeReclaimPolicy: {policy}}}");

    private async Task IsRefusedAsync(string target) =>
        (await Cluster.Kubectl.RunAsync("delete", "-n", ClusterSettings.Namespace, target, "--dry-run=server"))
            .Error.ShouldContain("To delete the data");
}
