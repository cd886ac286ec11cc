using Colo.Cluster.Lab;

namespace Colo.Cluster.Scenarios;

/// <summary>Runs the commands for a filesystem in docs/tasks/set-up-a-backup-target.md.</summary>
public sealed class FilesystemBackupTests(KubeCluster cluster) : Scenario(cluster)
{
    private const string SetUp = "set-up-a-backup-target.md";
    private const string Folder = "/var/tmp/backups", Image = "/var/tmp/backups.img";

    [Fact]
    public async Task Backup_to_a_claim_waits_while_its_disk_is_not_mounted()
    {
        Node node = Cluster.Nodes[0];
        BackupTarget target = Own(new BackupTarget());
        await Own(new LocalClaim(Cluster, node)).CreateAsync();
        await target.SaveValuesAsync();
        await target.RunAsync(SetUp, "Choose a password");
        await target.RunAsync(SetUp, "Add a filesystem", "STORAGE=claim: backups");
        await Cluster.HealthyAsync();
        await new PageSections(SetUp, $"TARGET={BackupTarget.Name}").CheckAsync("Mark the filesystem");
        Volume volume = await VolumeAsync();
        await volume.WriteAsync("1M");
        await KubeCluster.ColoctlAsync("snapshot", "create", volume.Name, "--name=first", $"--backup-target={BackupTarget.Name}");

        // The pod could write to the folder that remains.
        await node.ShellAsync($"umount {Folder} && chmod 777 {Folder}");
        await DeletePodAsync();
        await Cluster.Kubectl.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolumeSnapshot
            metadata: {name: second}
            spec: {volume: {{volume.Name}}, backupTarget: {{BackupTarget.Name}}}
            """);
        await WaitAsync("{.status.backup.reason}=NotMounted");
        (await node.ShellAsync($"ls -A {Folder}")).Trim().ShouldBeEmpty();

        await node.ShellAsync($"mount -o loop {Image} {Folder}");
        await DeletePodAsync();
        await WaitAsync("{.status.phase}=Ready");
        (await KubeCluster.ColoctlAsync("backup", "list", $"--target={BackupTarget.Name}", "-o", "wide"))
            .ShouldMatch("(?s)first.*second|second.*first");
    }

    /// <summary>The remedy of docs/backups.md.</summary>
    private static Task<string> DeletePodAsync() =>
        KubeCluster.RunAsync("kubectl", "delete", "pod", "-l", $"colo.dev/backup-target={BackupTarget.Name}");

    private Task<string> WaitAsync(string condition) =>
        Cluster.Kubectl.OutputAsync("wait", $"--for=jsonpath={condition}", "replicatedvolumesnapshot/second", "--timeout=100s");

    /// <summary>The claim backups, on a disk of one node.</summary>
    private sealed class LocalClaim(KubeCluster cluster, Node node) : IAsyncDisposable
    {
        public async Task CreateAsync()
        {
            await node.ShellAsync(
                $"mkdir -p {Folder} && truncate --size 1G {Image} && mkfs.xfs -qf {Image} && mount -o loop {Image} {Folder} "
                + $"&& chown 65532 {Folder}");
            await cluster.Kubectl.ApplyAsync(
                $$"""
                apiVersion: v1
                kind: PersistentVolume
                metadata: {name: backups}
                spec:
                  capacity: {storage: 1Gi}
                  accessModes: [ReadWriteOnce]
                  hostPath: {path: {{Folder}}}
                  nodeAffinity:
                    required:
                      nodeSelectorTerms: [matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [{{node.Name}}]}]]
                ---
                apiVersion: v1
                kind: PersistentVolumeClaim
                metadata: {name: backups, namespace: {{ClusterSettings.Namespace}}}
                spec: {storageClassName: "", volumeName: backups, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi} } }
                """);
        }

        public async ValueTask DisposeAsync()
        {
            await KubeCluster.RunAsync("kubectl", "delete", "pvc/backups", "pv/backups", "--ignore-not-found");
            await node.ShellAsync($"umount --lazy {Folder}; rm -rf {Image} {Folder}");
        }
    }
}
