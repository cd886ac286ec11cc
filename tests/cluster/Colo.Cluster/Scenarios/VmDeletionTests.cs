using System.Globalization;
using System.Text.Json.Nodes;
using Colo.Cluster.Lab;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>An administrator deletes the wrong things, while a VM and a pod write.</summary>
public sealed class VmDeletionTests(KubeCluster cluster) : Scenario(cluster)
{
    private const string SetUp = "set-up-a-backup-target.md";
    private const string Idle = "exec sleep infinity";
    private const string Target = $"--target={BackupTarget.Name}";
    private const string Volumes = "replicatedvolumes", Snapshots = "replicatedvolumesnapshots", Vms = "protectedvirtualmachines";

    /// <summary>The volumes come again after the snapshots, which would hold them too.</summary>
    private static readonly string[] Kinds =
        [Volumes, "colonodes", "imagesources", "snapshotschedules", "standbys", Snapshots, Volumes, Vms];

    private readonly List<string> lines = [];

    [Fact]
    public async Task Vm_and_pod_keep_their_disks_and_backups_if_each_CRD_and_each_kind_is_deleted()
    {
        // Snapshots keep a volume, and a claim is checked for leftovers only when no other is mounted. So the order matters.
        BackupTarget target = Own(new BackupTarget());
        Own(new DefaultNamespace(Cluster));
        Claim restored = Own(new Claim(Cluster, "from-bucket"));
        await target.StartAsync();
        await target.RunAsync(SetUp, "Choose a password");
        await target.AddAsync(Cluster);
        Claim claim = await ClaimAsync(Idle);
        await claim.NodeAsync();
        Vm vm = await VmAsync();
        await vm.ApplyVolumesAsync();
        await vm.ApplyAsync(ProtectionMode.Restart);
        string boot = await vm.BootIdAsync();
        await vm.WaitProtectedAsync(vm.First, secondary: null);
        await using RecordClient client = new();
        await WriteAsync(claim, client, "before the backup");
        await CreateOtherKindsAsync();

        int saved = client.Acknowledged;
        await target.RunAsync(SetUp, "Back up a claim", $"CLAIM={claim.Name}", "SNAPSHOT=of-claim");
        await KubeCluster.ColoctlAsync("vm", "snapshot", vm.Name, "--name=of-vm", "--freeze=Never", $"--backup-target={BackupTarget.Name}");
        string[] backups = await BackupsAsync();
        backups.Length.ShouldBe(3);
        string[] volumes = await LivingVolumesAsync();
        volumes.Length.ShouldBe(3);

        string[] crds = [.. (await NamesAsync("crd")).Where(name => name.EndsWith(".colo.dev", StringComparison.Ordinal))];
        crds.Select(crd => crd.Split('/')[1].Split('.')[0]).ShouldBe(Kinds.Distinct(StringComparer.Ordinal), ignoreOrder: true);
        foreach (string crd in crds)
        {
            await IsRefusedAsync("To delete the data", crd);
            await WriteAsync(claim, client, crd);
        }

        foreach (string kind in Kinds[..^1])
        {
            await DeleteAllAsync(kind, vm);
            await WriteAsync(claim, client, kind);
            (await LivingVolumesAsync()).ShouldBe(volumes, $"after the deletion of all {kind}");
            (await BackupsAsync()).ShouldBe(backups, $"after the deletion of all {kind}");
        }

        (await vm.BootIdAsync()).ShouldBe(boot);
        await DeleteAllAsync(Vms, vm);
        (await LivingVolumesAsync()).ShouldBe(volumes);
        await vm.ApplyAsync(ProtectionMode.Restart);
        (await vm.BootIdAsync()).ShouldNotBe(boot);
        await vm.VerifyAsync(client);

        // A new pod reads from the disk, and not from the page cache.
        await StopAsync(claim);
        await claim.ScaleAsync(1);
        (await ReadAsync(claim)).ShouldBe(lines);
        await StopAsync(claim);

        string imported = await KubeCluster.ColoctlAsync("backup", "import", "of-claim", Target, "-n", "default");
        string snapshot = imported.Split("is the snapshot default/")[1].Split()[0];
        await target.RunAsync("restore-in-a-new-cluster.md", "Restore a claim", $"SNAPSHOT={snapshot}", $"CLAIM={restored.Name}");
        await restored.RunAsync(Idle);
        (await ReadAsync(restored)).ShouldBe(["before the backup"]);

        // It has the address of the first VM, which is stopped.
        await KubeCluster.ColoctlAsync("vm", "restore", vm.Name, Target, "--name=from-bucket");
        await Cluster.Kubectl.OutputAsync("patch", "pvm", "from-bucket", "--type=merge", "-p", """{"spec": {"running": true}}""");
        await vm.BootIdAsync();
        string? records = await RecordClient.AskAsync($"check {RecordClient.FileName}", Poll.StepTimeout);
        int.Parse(records!, CultureInfo.InvariantCulture).ShouldBeInRange(saved, client.Acknowledged - 1);
    }

    private Task CreateOtherKindsAsync() => Cluster.Kubectl.ApplyAsync(
        $$$"""
        apiVersion: colo.dev/v1alpha1
        kind: Standby
        metadata: {name: idle, namespace: {{{ClusterSettings.Namespace}}} }
        spec: {target: {{{BackupTarget.Name}}}, namespaces: [none]}
        ---
        apiVersion: colo.dev/v1alpha1
        kind: ImageSource
        metadata: {name: unused}
        spec: {url: "https://images.invalid/os.img"}
        ---
        apiVersion: colo.dev/v1alpha1
        kind: SnapshotSchedule
        metadata: {name: yearly}
        spec: {cron: "@yearly", selector: {matchLabels: {app: none}}, keep: {last: 1}}
        """);

    private async Task DeleteAllAsync(string kind, Vm vm)
    {
        (await NamesAsync(kind)).ShouldNotBeEmpty($"there are no {kind} to delete");
        if (kind == Volumes)
        {
            (await IsRefusedAsync($"is a disk of the VM {vm.Name}", kind, "--all", "-A")).ShouldContain("a PersistentVolume names this");
            return;
        }

        await Cluster.Kubectl.OutputAsync("delete", $"{kind}.colo.dev", "--all", "-A", "--wait=false");
        int expected = kind == "colonodes" ? Cluster.Nodes.Count : 0;
        await Poll.UntilAsync(
            $"there are {expected} {kind}",
            async () => await NamesAsync(kind) is var now && now.Length == expected ? null : $"[{string.Join(' ', now)}]",
            2 * Poll.StepTimeout);
    }

    /// <summary>Tries a dry run first, so that a missing policy does not ruin the cluster for the next scenarios.</summary>
    private async Task<string> IsRefusedAsync(string reason, params string[] objects)
    {
        (await Cluster.Kubectl.RunAsync(["delete", "--dry-run=server", .. objects])).Error.ShouldContain(reason);
        ToolResult result = await Cluster.Kubectl.RunAsync(["delete", "--wait=false", .. objects]);
        result.Error.ShouldContain(reason);
        result.Output.Trim().ShouldBeEmpty("kubectl has deleted something");
        return result.Error;
    }

    private async Task WriteAsync(Claim claim, RecordClient client, string line)
    {
        await Cluster.Kubectl.OutputAsync("exec", claim.Pod, "--", "bash", "-ec", $"echo '{line}' >>/data/file; sync -f /data/file");
        lines.Add(line);
        await client.WaitForRecordsAsync();
    }

    private async Task<string[]> ReadAsync(Claim claim)
    {
        await claim.NodeAsync();
        return Lines(await Cluster.Kubectl.OutputAsync("exec", claim.Pod, "--", "cat", "/data/file"));
    }

    private async Task StopAsync(Claim claim)
    {
        await claim.ScaleAsync(0);
        await Poll.UntilAsync(
            $"{claim.Pod} is gone",
            async () => await Cluster.Kubectl.OutputAsync("get", "pod", claim.Pod, "--ignore-not-found") is [_, ..] pod ? pod : null);
        await Poll.UntilAsync("it is unstaged", async () => await claim.FieldAsync("status.consumers") is { Length: > 2 } all ? all : null);
    }

    private async Task<string[]> NamesAsync(string kind) => Lines(await Cluster.Kubectl.OutputAsync("get", kind, "-A", "-o", "name"));

    private async Task<string[]> LivingVolumesAsync() =>
    [
        .. (await Cluster.Kubectl.JsonAsync("get", Volumes, "-A"))["items"]!.AsArray().Select(volume => volume!["metadata"]!)
            .Where(metadata => metadata["deletionTimestamp"] is null).Select(metadata => (string)metadata["uid"]!),
    ];

    private static async Task<string[]> BackupsAsync() =>
    [
        .. JsonNode.Parse(await KubeCluster.ColoctlAsync("backup", "list", Target, "-o", "json"))!.AsArray()
            .Select(backup => (string)backup!["reference"]!).Order(StringComparer.Ordinal),
    ];

    private static string[] Lines(string text) => text.Split('\n', StringSplitOptions.RemoveEmptyEntries);
}
