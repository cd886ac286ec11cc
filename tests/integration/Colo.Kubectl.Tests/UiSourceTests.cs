using System.Text.Json.Nodes;
using Colo.Cli.Cluster;
using Colo.Cli.Ui;
using Colo.Contracts;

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
        (await source.HistoryAsync(own, "mine", Token)).ShouldBe(new(Events: null, Snapshots: null));
    }

    [Fact]
    public async Task An_administrator_sees_all_namespaces_with_the_reason_and_events_of_a_volume()
    {
        string space = await kube.NewNamespaceAsync();
        JsonObject status = ColoCluster.Protected();
        (status["phase"], status["message"]) = ("Degraded", "node-b does not answer");
        string uid = await kube.CreateVolumeAsync(space, "db", status);
        await kube.AddEventAsync(space, "db", uid, "Degraded", "node-b has left", TimeSpan.FromMinutes(1), type: "Warning");
        using ClusterConnection cluster = Connect(kube.Server.AdminKubeconfig, "default");
        ClusterSource source = new(cluster, wantsAll: true, ["--context=a b"]);

        VolumeView volume = (await source.ReadAsync(Token)).Volumes.Single(one => one.Namespace == space);

        (volume.Phase, volume.Message).ShouldBe((VolumePhase.Degraded, "node-b does not answer"));
        volume.Next.ShouldEndWith($" status db -n {space} '--context=a b'");
        volume.Actions.Select(action => action.Label).ShouldBe(["Take a snapshot"]);
        (await source.HistoryAsync(space, "db", Token)).Events.ShouldNotBeNull().ShouldHaveSingleItem().Message.ShouldBe("node-b has left");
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
