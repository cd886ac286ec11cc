using System.Text.RegularExpressions;
using Colo.Contracts;
using Colo.Operator.Tests.Snapshots;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Operator.Tests.Backups;

/// <summary>A stopped VM, whose disks qemu-io writes. Schedules need the provisioner, so these tests have their own API server.</summary>
public sealed class VmBackupTests(KubeApiServerFixture kube) : BackupClusterTest(kube), IClassFixture<KubeApiServerFixture>
{
    private const string Marker = "only-for-the-guest";

    private const string SshKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

    private const string FreeText =
        $$"""cloudInit: {userData: "#cloud-config\n# {{Marker}}", networkData: "# {{Marker}}", sshKeys: [{{SshKey}} {{Marker}}]},""";

    protected override IReadOnlyList<string> MoreOperatorArguments => ["--vm-image=colo-vm:1", "--vm-allowed-bridges=br0", "--csi=true"];

    private ClusterSnapshots Snapshots => new(Cluster);

    [Fact]
    [Trait("Run", "rare")]
    public async Task A_VM_is_reverted_cloned_and_restored_from_its_backup()
    {
        await CreateVmAsync();
        string seed = (await VmAsync("shop")).MacSeed;
        (await ColoAsync("vm", "snapshot", "shop", "--name=monday", $"--backup-target={Target}")).EnsureSuccess()
            .ShouldContain("The VM was stopped");
        await Snapshots.GuestAsync("shop-root", "write -P 9 0 1M");
        await KubectlAsync("patch", "pvm", "shop", "--type=merge", "-p", """{"spec": {"memory": "2Gi"}}""");

        (await ColoAsync("vm", "revert", "monday")).EnsureSuccess();
        (await VmAsync("shop")).Spec.Memory.Bytes.ShouldBe(1 << 30);
        await HasDataAsync("shop-root", "v");

        (await ColoAsync("vm", "restore", "monday")).Error.ShouldContain("a VM 'shop' exists already");
        (await ColoAsync("vm", "snapshot", "shop", "--name=monday", $"--backup-target={Target}")).Error.ShouldContain("exists already");
        (await ColoAsync("vm", "clone", "monday", "copy")).EnsureSuccess();
        (await ColoAsync("vm", "clone", "monday", "copy")).Error.ShouldContain("a VM 'copy' exists already");

        // This is the state after an interruption.
        string? id = (await Snapshots.GetAsync("monday-root")).Status!.Id;
        await KubectlAsync("annotate", "pvm/copy", $"colo.dev/restoring=clone monday {id}");
        (await ColoAsync("vm", "restore", "monday", "--name=copy")).Error.ShouldContain("a VM 'copy' exists already");
        (await ColoAsync("vm", "clone", "monday", "copy")).EnsureSuccess();
        (await VmAsync("copy")).MacSeed.ShouldNotBe(seed);
        await HasDataAsync("copy-root", "copy-data");

        await KubectlAsync("delete", "pvm,replicatedvolumesnapshots,rvol", "--all");
        (await ColoAsync("vm", "restore", "shop", $"--target={Target}", $"--operator-namespace={Cluster.Namespace}")).EnsureSuccess();
        (await VmAsync("shop")).MacSeed.ShouldBe(seed);
        await HasDataAsync("shop-root", "v");
    }

    [Fact]
    [Trait("Run", "rare")]
    public async Task The_firmware_volume_and_the_identity_follow_a_restore_and_a_clone_gets_only_the_volume()
    {
        await CreateVmAsync("firmware: Uefi, tpm: true, serial: first, uuid: 564d0000-0000-0000-0000-000000000001,");
        await Eventually.TrueAsync(() => Cluster.ExistsAsync("shop-firmware"), "the VM has its firmware volume");
        await Cluster.PhaseAsync("shop-firmware", "Protected");
        await Snapshots.GuestAsync("shop-firmware", "write -P 5 0 1M");
        (await ColoAsync("vm", "snapshot", "shop", "--name=monday", $"--backup-target={Target}")).EnsureSuccess();

        (await ColoAsync("vm", "clone", "monday", "copy")).EnsureSuccess();
        (await VmAsync("copy")).Spec.ShouldSatisfyAllConditions(spec => (spec.Uuid ?? spec.Serial).ShouldBeNull());
        await Snapshots.GuestAsync("copy-firmware", "read -P 5 0 1M");

        await KubectlAsync("delete", "pvm", "shop");
        (await ColoAsync("vm", "restore", "shop", $"--target={Target}", $"--operator-namespace={Cluster.Namespace}")).EnsureSuccess()
            .ShouldContain("`firmwareVolume: shop-firmware-2`");
        (await VmAsync("shop")).Spec.Serial.ShouldBe("first");
        await Snapshots.GuestAsync("shop-firmware-2", "read -P 5 0 1M");
    }

    [Fact]
    public async Task A_deleted_VM_returns_from_a_snapshot_that_shows_nothing_of_its_definition()
    {
        await CreateVmAsync(FreeText);
        await using RunningTool watch = RunningTool.Start(
            await KubePrograms.PathOfAsync("kubectl"),
            [
                "--kubeconfig", Cluster.Admin.Kubeconfig, "--cache-dir", Cluster.File("cache"), "-n", Cluster.Namespace,
                "get", "rvsnap", "--watch", "-o=json",
            ]);
        (await ColoAsync("snapshot", "create", "--vm=shop", "--name=monday", $"--backup-target={Target}")).EnsureSuccess();
        await KubectlAsync("delete", "pvm", "shop");
        await KubectlAsync("delete", "rvol", "-l", "colo.dev/disk-of=shop", "--wait=false");

        (await ColoAsync("vm", "revert", "monday")).Error.ShouldContain($"vm restore monday -n {Cluster.Namespace}");
        (await ColoAsync("vm", "restore", "monday")).EnsureSuccess().ShouldContain("the disk root has the volume shop-root-2");
        await HasDataAsync("shop-root-2", "v-2");
        (await ColoAsync("vm", "restore", "monday")).Error.ShouldContain("or delete that VM first");
        (await ColoAsync("vm", "clone", "shop", "copy", $"--target={Target}", $"--operator-namespace={Cluster.Namespace}")).EnsureSuccess();

        (await VmAsync("shop")).Spec.CloudInit!.UserData!.ShouldContain(Marker);
        (await VmAsync("copy")).Spec.CloudInit!.UserData!.ShouldContain(Marker);
        watch.Output.ShouldContain("sealedDefinition");
        string[] outputs =
        [
            watch.Output, await KubectlAsync("get", "rvsnap,rvol,events,configmaps", "-o=json"), OperatorLogs, BackupLog,
            .. Cluster.Agents.Values.Select(agent => agent.Log),
        ];
        Array.ForEach(outputs, output => Leaks.Contains(output, Marker).ShouldBeFalse(output));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_deleted_VM_returns_on_its_former_volumes_and_their_later_content_is_kept()
    {
        await CreateVmAsync();
        (await ColoAsync("vm", "snapshot", "shop", "--name=monday")).EnsureSuccess();
        await Snapshots.GuestAsync("shop-root", "write -P 9 0 1M");
        await KubectlAsync("delete", "pvm", "shop");

        (await ColoAsync("vm", "restore", "monday")).EnsureSuccess();

        (await VmAsync("shop")).VolumeNames().ShouldBe(["shop-root", "v"]);
        await HasDataAsync("shop-root", "v");
        string saved = (await Snapshots.NamesAsync()).Single(name => name.StartsWith("shop-root", StringComparison.Ordinal));
        await Snapshots.RestoreAsync(saved, "later");
        await Snapshots.GuestAsync("later", "read -P 9 0 1M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_definition_in_an_object_of_a_former_release_moves_to_the_nodes_and_follows_the_snapshot()
    {
        ProtectedVirtualMachine vm = VolumeDocument.FromJson<ProtectedVirtualMachine>(
            $$"""
            {"metadata": {"name": "old", "uid": "1"},
             "spec": {"memory": "1Gi", "disks": [{"name": "data", "volume": "v"}], "cloudInit": {"networkData": "# {{Marker}}"} } }
            """);
        string definition = VmDefinition.Of(vm, _ => new() { Size = new(16 << 20) }).Encode();
        string id = (await Snapshots.TakeAsync("plain", "v")).Id!;
        await Cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolumeSnapshot
            metadata:
              name: monday
              namespace: {{Cluster.Namespace}}
              annotations: {colo.dev/snapshot-id: "{{id}}", colo.dev/vm-definition: "{{definition}}"}
            spec: {volume: v, vm: old}
            """);
        await Snapshots.ProtectedAsync("monday");
        string imported = $$"""{"status": {"vmDefinition": "{{definition}}"} }""";
        await KubectlAsync("patch", "rvsnap/monday", "--subresource=status", "--type=merge", "-p", imported);
        await Task.WhenAll(AddNodeAsync("c"), AddNodeAsync("d"));

        await KubectlAsync("label", "node", Cluster.Node("a"), Cluster.Node("b"), "colo.dev/excluded=true");
        await Snapshots.UntilAsync("monday", status => status.Nodes.SequenceEqual([Cluster.Node("c"), Cluster.Node("d")]));

        Leaks.Contains(await KubectlAsync("get", "rvsnap", "-o=json"), Marker).ShouldBeFalse();
        await File.WriteAllTextAsync(FilesOn("d").Single(), "damaged");
        ToolResult[] clones = await Task.WhenAll(ColoAsync("vm", "clone", "monday", "one"), ColoAsync("vm", "clone", "monday", "two"));
        Array.ForEach(clones, clone => clone.EnsureSuccess());
        (await VmAsync("two")).Spec.CloudInit!.NetworkData!.ShouldContain(Marker);
        Leaks.Contains(await File.ReadAllBytesAsync(FilesOn("d").Single()), Marker).ShouldBeTrue("the damaged copy is replaced");

        await Task.WhenAll(DeleteAsync("plain"), DeleteAsync("monday"));
        await Eventually.TrueAsync(() => !FilesOn("c").Concat(FilesOn("d")).Any(), "the definition is deleted with its snapshot");

        string[] FilesOn(string letter) => Directory.GetFiles(Cluster[letter].PoolDirectory, "*.vm", SearchOption.AllDirectories);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_restore_without_a_Secret_a_disk_or_room_creates_nothing()
    {
        await CreateVmAsync("cloudInit: {secretName: login},");
        (await ColoAsync("vm", "snapshot", "shop", "--name=monday")).EnsureSuccess();

        (await ColoAsync("vm", "clone", "monday", "copy")).Error.ShouldContain("needs the Secret login");
        await KubectlAsync("create", "secret", "generic", "login");
        await KubectlAsync("cordon", Cluster.Node("b"));
        (await ColoAsync("vm", "clone", "monday", "copy")).Error.ShouldContain("cannot be placed");
        await DeleteAsync("monday-data");
        (await ColoAsync("vm", "clone", "monday", "copy")).Error.ShouldContain("lacks the volume v");

        await Eventually.TrueAsync(
            async () => !(await KubectlAsync("get", "pvm,rvol", "-o=name")).Contains("copy", StringComparison.Ordinal), "nothing is left");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_refused_revert_changes_no_disk_and_leaves_the_VM_bootable()
    {
        await CreateVmAsync();
        (await ColoAsync("vm", "snapshot", "shop", "--name=monday")).EnsureSuccess();
        await Snapshots.GuestAsync("shop-root", "write -P 9 0 1M");
        await Snapshots.PatchVolumeAsync("v", "{'spec': {'snapshots': {'maxCount': 1}}}");
        (await ColoAsync("vm", "revert", "monday")).Error.ShouldContain("the present content of v cannot be saved first");

        // Only the operator finds that no further object fits.
        await Snapshots.PatchVolumeAsync("v", "{'spec': {'snapshots': {'maxCount': 2}}}");
        await KubectlAsync("create", "quota", "full", "--hard=count/replicatedvolumesnapshots.colo.dev=2");
        const string Count = """{"count/replicatedvolumesnapshots.colo.dev": "2"}""";
        string status = $$"""{"status": {"hard": {{Count}}, "used": {{Count}} } }""";
        await KubectlAsync("patch", "quota/full", "--subresource=status", "--type=merge", "-p", status);
        (await ColoAsync("vm", "revert", "monday")).Error.ShouldContain("exceeded quota");

        (await VmAsync("shop")).Metadata.Annotations!.Keys.ShouldNotContain(ProtectedVirtualMachine.RevertAnnotation);
        await Snapshots.GuestAsync("shop-root", "read -P 9 0 1M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_restore_without_its_bridge_creates_nothing()
    {
        await CreateVmAsync();
        await KubectlAsync("patch", "pvm", "shop", "--type=merge", "-p", """{"spec": {"networks": [{"name": "lan", "bridge": "br9"}]}}""");
        await KubectlAsync("wait", "pvm/shop", "--for=condition=Bootable=False");
        (await ColoAsync("vm", "snapshot", "shop", "--name=monday")).EnsureSuccess();

        (await ColoAsync("vm", "clone", "monday", "copy")).Error.ShouldContain("the bridge br9 is not allowed");

        await Eventually.TrueAsync(
            async () => !(await KubectlAsync("get", "pvm,rvol", "-o=name")).Contains("copy", StringComparison.Ordinal), "nothing is left");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_schedule_backs_up_and_expires_whole_VMs()
    {
        await CreateVmAsync();
        await Cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: SnapshotSchedule
            metadata: {name: often, namespace: {{Cluster.Namespace}}}
            spec: {vms: {}, backupTarget: {{Target}}, cron: "@yearly", keep: {last: 1}, suspend: true}
            """);

        string[] first = await RunAsync("@yearly", []);
        string[] second = await RunAsync("* * * * *", first);

        second.Select(name => name.Split('.')[^1]).ShouldBe(["data", "root"]);
        (await ColoAsync("vm", "clone", "shop", "copy", $"--target={Target}", $"--operator-namespace={Cluster.Namespace}")).EnsureSuccess();
        await HasDataAsync("copy-root", "copy-data");

        // The schedule makes up its last missed run.
        async Task<string[]> RunAsync(string cron, string[] expired)
        {
            const string LongAgo = """{"status": {"lastScheduleTime": "2020-01-01T00:00:00Z"}}""";
            await PatchAsync("""{"spec": {"suspend": true}}""");
            await KubectlAsync("wait", "snapshotschedule/often", "--for=jsonpath={.status.conditions[0].reason}=Suspended");
            await PatchAsync(LongAgo, "--subresource=status");
            await PatchAsync($$$"""{"spec": {"suspend": false, "cron": "{{{cron}}}"}}""");
            string[] names = [];
            await Eventually.TrueAsync(
                async () => (names = await Snapshots.NamesAsync()).Length == 2 && !names.Intersect(expired).Any(), "one run is left");
            await Task.WhenAll(names.Select(name => StatusAsync(name, status => status.Backup?.Reference is not null)));
            return names;
        }

        Task PatchAsync(string patch, params string[] more) =>
            KubectlAsync(["patch", "snapshotschedule/often", "--type=merge", "-p", patch, .. more]);
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_metrics_of_the_alerts_show_a_scheduled_backup_of_a_VM_that_fails_and_is_late()
    {
        await CreateVmAsync();
        await Cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: SnapshotSchedule
            metadata: {name: late, namespace: {{Cluster.Namespace}}}
            spec: {vms: {}, backupTarget: nowhere, cron: "* * * * *", keep: {last: 1}, suspend: true}
            """);
        await KubectlAsync("wait", "snapshotschedule/late", "--for=jsonpath={.status.conditions[0].reason}=Suspended");
        const string LongAgo = """{"status": {"lastScheduleTime": "2020-01-01T00:00:00Z"}}""";
        await KubectlAsync("patch", "snapshotschedule/late", "--type=merge", "--subresource=status", "-p", LongAgo);
        await KubectlAsync("patch", "snapshotschedule/late", "--type=merge", "-p", """{"spec": {"suspend": false}}""");

        // The next minute's run may fail before the first one is counted.
        using HttpClient http = new();
        foreach (string series in (string[])[
            "colo_backup_failing{.*volume=\"shop-root\".*} [1-9]", "colo_snapshot_schedule_overdue_seconds{.*schedule=\"late\"} [1-9]"])
        {
            await Eventually.TrueAsync(
                async () => Regex.IsMatch(
                    await http.GetStringAsync($"http://127.0.0.1:{MetricsPort}/metrics"), series, RegexOptions.None, Eventually.Bound),
                series);
        }
    }

    protected override async Task InstallAsync()
    {
        await Cluster.Admin.OutputAsync("apply", "--server-side", "--force-conflicts", "-k", Path.Combine(Built.Repository, "crds"));
        await Cluster.Admin.OutputAsync("wait", "--for=condition=Established", "crd", "--all");
        await Cluster.InstallAsync(["rbac-operator.yaml", "rbac-vm.yaml", "rbac-csi.yaml"], "--set", "vm.enabled=true");
    }

    private async Task CreateVmAsync(string more = "")
    {
        await Cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ProtectedVirtualMachine
            metadata: {name: shop, namespace: {{Cluster.Namespace}}}
            spec: { {{more}} running: false, memory: 1Gi, disks: [{name: root, size: 8Mi}, {name: data, volume: v}],
                    networks: [{name: lan, bridge: br0}] }
            """);
        await Eventually.TrueAsync(() => Cluster.ExistsAsync("shop-root"), "the VM has its volume");
        await Cluster.PhaseAsync("shop-root", "Protected");
        await Snapshots.GuestAsync("shop-root", "write -P 7 0 1M");
    }

    private async Task HasDataAsync(string root, string data)
    {
        await Snapshots.GuestAsync(root, "read -P 7 0 1M");
        string uri = (await Cluster.StatusAsync(data, "endpoint.uri"))!;
        (await Tool.RunAsync("qemu-img", "compare", "-f", "raw", "-F", "raw", Expected, uri)).EnsureSuccess();
    }

    private async Task<ProtectedVirtualMachine> VmAsync(string name) =>
        VolumeDocument.FromJson<ProtectedVirtualMachine>(await KubectlAsync("get", "pvm", name, "-o=json"));

    private Task<string> KubectlAsync(params string[] arguments) => Cluster.Admin.OutputAsync([.. arguments, "-n", Cluster.Namespace]);
}
