using System.Diagnostics;
using Colo.Cluster.Lab;

namespace Colo.Cluster.Scenarios;

/// <summary>Runs the commands of set-up-a-backup-target.md, restore-in-a-new-cluster.md and restore-with-restic.md in docs/tasks.</summary>
public sealed class BackupTests(KubeCluster cluster) : Scenario(cluster)
{
    private const string SetUp = "set-up-a-backup-target.md";
    private const string NewCluster = "restore-in-a-new-cluster.md";
    private const string Snapshot = "before-the-drop";

    [Fact]
    public async Task Backup_outlives_a_node_a_dropped_table_and_the_cluster()
    {
        // Snapshots keep a volume, and a claim is checked for leftovers only when no other is mounted. So the order matters.
        SnapshotController controller = Own(new SnapshotController(Cluster));
        BackupTarget target = Own(new BackupTarget());
        Claim fromBucket = Own(new Claim(Cluster, "from-bucket")), fromSnapshot = Own(new Claim(Cluster, "from-snapshot"));
        await target.StartAsync();
        await controller.InstallAsync();
        await target.RunAsync(SetUp, "Choose a password");
        await target.AddAsync(Cluster);
        await using DatabaseClient client = new(Cluster.Nodes);
        Claim claim = await ClaimAsync(DatabaseClient.Server);
        await client.WaitForCommitsAsync();

        int committed = client.CommitCount;
        string reference = await BackUpAsync(target, claim);
        await client.WaitForCommitsAsync();
        client.Errors.ShouldBe(0);

        Node lost = await claim.NodeAsync();
        await lost.KillAsync();
        await client.WaitForCommitsAsync(except: lost);
        await client.DisposeAsync();
        await DatabaseClient.ExecuteAsync(await claim.NodeAsync(), "DROP TABLE commits");

        // All servers use the same port of their node.
        await claim.ScaleAsync(0);
        await Cluster.Kubectl.OutputAsync("wait", "--for=delete", $"pod/{claim.Pod}", "--timeout=90s");
        await client.VerifyAsync(await RestoreAsync(target, Snapshot, fromSnapshot), committed);

        string home = $"NAMESPACE={ClusterSettings.Namespace}";
        await target.RunAsync("../runbooks/ColoBackupCheckFailing.md", "Check", home);
        (await target.RunAsync("../runbooks/ColoBackupDamaged.md", "Check", home)).ShouldContain("no damage in 1 backup");
        (await target.RunAsync("../runbooks/ColoBackupDamaged.md", "Remedy", home)).ShouldContain("no damage in 1 backup");
        await target.ResticAsync("Check a repository", reference);
        await target.ResticAsync("Restore the disk", reference);
        new FileInfo(Path.Combine(target.Restored, "disk.raw")).Length.ShouldBe(256 << 20);

        await target.ReplaceClusterAsync(Cluster);
        await controller.InstallAsync();
        await target.AddAsync(Cluster);
        string imported = (await target.RunAsync(NewCluster, "Import the backups")).Trim().Split("is the snapshot default/")[1];
        await client.VerifyAsync(await RestoreAsync(target, imported, fromBucket), committed);
    }

    [Fact]
    public async Task Dashboards_have_data_for_snapshots_and_backups()
    {
        BackupTarget target = Own(new BackupTarget());
        await target.StartAsync();
        await target.RunAsync(SetUp, "Choose a password");
        await target.AddAsync(Cluster);
        Volume volume = await VolumeAsync();
        await volume.WriteAsync("1M");
        await using OnCall onCall = await OnCall.StartAsync();

        await target.HangDuringAsync(async () =>
        {
            await TakeAsync("slow", BackupTarget.Name);
            await onCall.WaitForDataAsync("colo_backup_progress_ratio");
        });
        await TakeAsync("failing", "unknown");
        await Cluster.Kubectl.ApplyAsync(
            """
            apiVersion: colo.dev/v1alpha1
            kind: SnapshotSchedule
            metadata: {name: yearly}
            spec: {cron: "@yearly", selector: {matchLabels: {app: none}}, keep: {last: 1}}
            """);

        await onCall.WaitForGraphsAsync(DashboardPart.Snapshots);
        await Cluster.Kubectl.OutputAsync("delete", "snapshotschedule", "yearly");

        Task TakeAsync(string name, string backupTarget) => Cluster.Kubectl.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolumeSnapshot
            metadata: {name: {{name}}}
            spec: {volume: {{volume.Name}}, backupTarget: {{backupTarget}}}
            """);
    }

    /// <returns>The backup's reference.</returns>
    private async Task<string> BackUpAsync(BackupTarget target, Claim claim)
    {
        long start = Stopwatch.GetTimestamp();
        if (SnapshotController.IsAvailable)
        {
            await target.RunAsync(SetUp, "Create a snapshot class");
            await Cluster.Kubectl.ApplyAsync(
                $$"""
                apiVersion: snapshot.storage.k8s.io/v1
                kind: VolumeSnapshot
                metadata: {name: {{Snapshot}}}
                spec: {volumeSnapshotClassName: {{BackupTarget.Name}}, source: {persistentVolumeClaimName: {{claim.Name}}} }
                """);
            await Cluster.Kubectl.OutputAsync(
                "wait", "--for=jsonpath={.status.readyToUse}=true", $"volumesnapshot/{Snapshot}", "--timeout=100s");
        }
        else
        {
            await target.RunAsync(SetUp, "Back up a claim", $"CLAIM={claim.Name}", $"SNAPSHOT={Snapshot}");
        }

        Measurements.Add($"{(SnapshotController.IsAvailable ? "VolumeSnapshot" : "command")} to backup", Stopwatch.GetElapsedTime(start));
        const string Reference = "jsonpath={.items[0].status.backup.reference}";
        return (await KubeCluster.RunAsync("kubectl", "get", "replicatedvolumesnapshots", "-o", Reference)).Trim();
    }

    /// <returns>The node on which PostgreSQL serves the restored claim.</returns>
    private async Task<Node> RestoreAsync(BackupTarget target, string snapshot, Claim claim)
    {
        long start = Stopwatch.GetTimestamp();
        if (SnapshotController.IsAvailable && snapshot == Snapshot)
        {
            await Cluster.Kubectl.ApplyAsync(
                $$"""
                apiVersion: v1
                kind: PersistentVolumeClaim
                metadata: {name: {{claim.Name}}}
                spec:
                  storageClassName: colo
                  accessModes: [ReadWriteOnce]
                  dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: {{snapshot}}}
                  resources: {{claim.Resources}}
                """);
        }
        else
        {
            await target.RunAsync(NewCluster, "Restore a claim", $"SNAPSHOT={snapshot}", $"CLAIM={claim.Name}");
        }

        await claim.RunAsync(DatabaseClient.Server);
        Node node = await claim.NodeAsync();
        await DatabaseClient.WaitForServerAsync(node);
        Measurements.Add($"restore of {claim.Name} to a running database", Stopwatch.GetElapsedTime(start));
        return node;
    }
}
