using System.Text.Json.Nodes;
using Colo.Cli;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Ui;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Testing.Kube;

namespace Colo.KubectlTests;

/// <summary>What the web page gets from a real API server. src/ui/tests has the tests in a browser.</summary>
[Collection(nameof(PersistentVolume))]
public sealed class UiSourceTests(ColoCluster kube)
{
    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    public async Task A_user_with_rights_in_one_namespace_sees_only_that_one()
    {
        (string own, string foreign) = (await kube.NewNamespaceAsync(), await kube.NewNamespaceAsync());
        await kube.CreateVolumeAsync(own, "mine");
        await kube.CreateVolumeAsync(foreign, "theirs");
        await BoundClaimAsync(own, "data", "csi.colo.dev");
        await BoundClaimAsync(own, "other", "nfs.csi.k8s.io");
        await kube.UserAsync(
            "viewer", own, "[{apiGroups: [colo.dev, ''], resources: [replicatedvolumes, persistentvolumeclaims], verbs: [get, list]}]");
        using ClusterConnection cluster = Connect(await kube.Server.KubeconfigForUserAsync("viewer"), own);
        ClusterSource source = new(cluster, wantsAll: true, []);

        Overview overview = await source.ReadAsync(Token);

        overview.Namespace.ShouldBe(own);
        overview.Volumes.Select(volume => volume.Id).ShouldBe([$"{own}/mine"]);
        overview.HiddenClaims.ShouldBe(["pvc/data"]);
        overview.Nodes.ShouldBeNull();
        overview.Findings.Where(finding => finding.Result == CheckResult.NotChecked).Select(finding => finding.Check)
            .ShouldBe(["certificates", "vms", "schedules", "backups", "standby"]);
        (await UiApi.HistoryAsync(cluster, overview.Volumes[0].Metadata, Token)).ShouldBe(new(Events: null, Snapshots: null));
    }

    [Fact]
    public async Task An_administrator_sees_all_namespaces_with_the_reason_and_events_of_a_volume()
    {
        string space = await kube.NewNamespaceAsync();
        JsonObject status = ColoCluster.Protected();
        (status["phase"], status["message"]) = ("Degraded", "node-b does not answer");
        string uid = await kube.CreateVolumeAsync(space, "db", status);
        await kube.AddEventAsync(space, "db", uid, "Degraded", "node-b has left", TimeSpan.FromMinutes(1), type: "Warning");
        await kube.AddEventAsync(space, "db", "uid-of-a-predecessor", "Deleted", "it is gone", TimeSpan.FromMinutes(2));
        using ClusterConnection cluster = Connect(kube.Server.AdminKubeconfig, "default");
        ClusterSource source = new(cluster, wantsAll: true, ["--context=a b"]);

        VolumeView volume = (await source.ReadAsync(Token)).Volumes.Single(one => one.Namespace == space);

        (volume.Phase, volume.Message).ShouldBe((VolumePhase.Degraded, "node-b does not answer"));
        volume.Next.ShouldEndWith($" status db -n {space} '--context=a b'");
        volume.Actions.Where(action => action.Fields.Count == 0).Select(action => (action.Label, action.Obstacle))
            .ShouldBe([("Take a snapshot", null), ("Switch over", "no secondary is in sync")]);
        (await UiApi.HistoryAsync(cluster, volume.Metadata, Token)).Events!.Select(e => e.Message).ShouldBe(["node-b has left"]);
    }

    [Fact]
    public async Task The_page_names_a_missing_backup_a_failing_one_and_an_old_one()
    {
        string space = await kube.NewNamespaceAsync();
        string uid = await kube.CreateVolumeAsync(space, "db");
        using ClusterConnection cluster = Connect(kube.Server.AdminKubeconfig, space);
        ClusterSource source = new(cluster, wantsAll: false, ["--context=site"]);
        await BackupAsync("of-a-namesake", TimeSpan.FromHours(1), $"reference: {space}/another-uid/a");
        (await BackupsAsync()).ShouldHaveSingleItem().Message.ShouldBe($"The volume {space}/db has no backup.");

        await BackupAsync("old", TimeSpan.FromDays(9), $"reference: {space}/{uid}/b");
        await BackupAsync("new", TimeSpan.Zero, "reason: StoreUnreachable, message: The cause.");
        Finding[] faults = await BackupsAsync();
        faults.Select(finding => finding.Message).ShouldBe(
        [
            $"The backup of {space}/new in offsite fails (StoreUnreachable). The cause.",
            $"The volume {space}/db has had no backup for 9 days.",
        ]);
        faults[0].Command.ShouldEndWith(" new --context=site");

        await BackupAsync("new", TimeSpan.Zero, $"reference: {space}/{uid}/c, reason: null");
        (await BackupsAsync()).ShouldHaveSingleItem().Result.ShouldBe(CheckResult.Ok);

        await kube.Admin.OutputAsync(
            "patch", "rvol", "db", "-n", space, "--type=merge", "--subresource=status", "-p",
            "status: {conditions: [{type: BackupsReachable, status: 'False', reason: TargetFails, message: the cause}]}");
        (await BackupsAsync())[0].Message.ShouldBe($"The volume {space}/db cannot be restored now: the cause.");

        async Task<Finding[]> BackupsAsync() => [.. (await source.ReadAsync(Token)).Findings.Where(finding => finding.Check == "backups")];

        async Task BackupAsync(string name, TimeSpan age, string backup)
        {
            await kube.Admin.ApplyAsync(
                $$"""
                apiVersion: colo.dev/v1alpha1
                kind: ReplicatedVolumeSnapshot
                metadata: {name: {{name}}, namespace: {{space}}}
                spec: {volume: db, backupTarget: offsite}
                """);
            await kube.Admin.OutputAsync(
                "patch", "rvsnap", name, "-n", space, "--type=merge", "--subresource=status", "-p",
                $"status: {{time: '{ColoCluster.Time(DateTimeOffset.UtcNow - age)}', backup: {{{backup}}} }}");
        }
    }

    [Fact]
    public async Task The_page_names_a_volume_whose_deletion_waits()
    {
        string space = await kube.NewNamespaceAsync();
        await kube.CreateVolumeAsync(space, "db", ColoCluster.Protected());
        await kube.Admin.OutputAsync("patch", "rvol", "db", "-n", space, "--type=merge", "-p", "metadata: {finalizers: [a.example/b]}");
        await kube.Admin.OutputAsync("delete", "rvol", "db", "-n", space, "--wait=false");
        using ClusterConnection cluster = Connect(kube.Server.AdminKubeconfig, space);

        Overview overview = await new ClusterSource(cluster, wantsAll: false, []).ReadAsync(Token);

        overview.Findings.Single(finding => finding.Check == "copies").Message.ShouldStartWith($"The volume {space}/db is deleted as soon");
    }

    [Fact]
    public async Task A_strict_connection_does_not_take_a_failed_list_for_a_forbidden_one()
    {
        using ClusterConnection cluster = Connect(kube.Server.AdminKubeconfig, "default");
        ListOptions rejected = new() { FieldSelector = "no.such.field=1" };
        (await cluster.TryListAsync(ResourceTypes.Pods, rejected, Token)).ShouldBeNull();

        await new ClusterSource(cluster, wantsAll: true, []).ReadAsync(Token);

        await Should.ThrowAsync<CommandException>(() => cluster.TryListAsync(ResourceTypes.Pods, rejected, Token));
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_Lease_of_a_tenant_does_not_hide_a_dead_operator()
    {
        await using KubeApiServer server = await KubeApiServer.StartAsync();
        await server.InstallCrdAsync();
        await server.Admin.ApplyAsync(
            """
            ---
            {apiVersion: colo.dev/v1alpha1, kind: ColoNode, metadata: {name: a, namespace: kube-system}}
            ---
            apiVersion: coordination.k8s.io/v1
            kind: Lease
            metadata: {name: colo-operator, namespace: kube-system}
            spec: {holderIdentity: dead, leaseDurationSeconds: 6, renewTime: "2020-01-01T00:00:00.000000Z"}
            ---
            apiVersion: coordination.k8s.io/v1
            kind: Lease
            metadata: {name: colo-operator, namespace: default}
            spec: {holderIdentity: tenant, leaseDurationSeconds: 6, renewTime: "2999-01-01T00:00:00.000000Z"}
            """);
        using ClusterConnection cluster = Connect(server.AdminKubeconfig, "default");

        (await new ClusterSource(cluster, wantsAll: true, []).ReadAsync(Token)).Warning.ShouldStartWith("No operator runs");
    }

    private async Task BoundClaimAsync(string @namespace, string name, string driver)
    {
        await kube.Admin.ApplyAsync(
            $$"""
            apiVersion: v1
            kind: PersistentVolumeClaim
            metadata: {name: {{name}}, namespace: {{@namespace}}, annotations: {volume.kubernetes.io/storage-provisioner: {{driver}} } }
            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi} } }
            """);
        await kube.Admin.OutputAsync("patch", "pvc", name, "-n", @namespace, "--subresource=status", "-p", "status: {phase: Bound}");
    }

    private static ClusterConnection Connect(string kubeconfig, string @namespace) =>
        ClusterConnection.Open(kubeconfig, context: null, @namespace, TimeSpan.FromMinutes(1));
}
