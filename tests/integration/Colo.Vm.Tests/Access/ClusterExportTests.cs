using Colo.Testing;

namespace Colo.Vm.Tests.Access;

/// <summary>`kubectl colo snapshot export`, through the API server and a standby operator.</summary>
[Trait("Run", "rare")]
public sealed class ClusterExportTests(AccessCluster cluster) : IClassFixture<AccessCluster>
{
    [Fact]
    public async Task A_user_reads_only_the_snapshots_that_its_role_names()
    {
        await cluster.Server.Admin.ApplyAsync(
            """
            {apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolume, metadata: {name: disk}, spec: {size: 16Mi, replicas: 1}}
            """);
        await cluster.Server.Admin.OutputAsync("wait", "rvol/disk", "--for=condition=Ready", "--timeout=60s");
        await WriteAsync(1);
        await TakeAsync("mine");
        await WriteAsync(2);
        await TakeAsync("other");

        (await ReadAsync("mine", pattern: 1)).ShouldNotContain("failed");
        (await RefusalAsync("owner", "other")).ShouldContain("cannot get resource \"replicatedvolumesnapshots/export\"");
        (await RefusalAsync("reader", "mine")).ShouldContain("cannot create resource \"replicatedvolumesnapshots/export\"");

        // A tenant can name any content in the status of its VolumeSnapshot.
        await BindAsync(toUid: "another");
        (await RefusalAsync("owner", "volumesnapshot/mine")).ShouldContain("is not bound to a content");
        await BindAsync((string)(await cluster.Server.Admin.JsonAsync("get", "volumesnapshot", "mine"))["metadata"]!["uid"]!);
        (await ReadAsync("volumesnapshot/mine", pattern: 2)).ShouldNotContain("failed");
        cluster.Standby!.Log.ShouldContain("VolumeSnapshot default/mine: owner connected to its export");
    }

    private async Task WriteAsync(int pattern) => (await Tool.RunAsync(
        "qemu-io", "-f", "raw", "-c", $"write -P {pattern} 0 12M", (await cluster.Nodes.StatusAsync("disk", "endpoint.uri"))!))
        .EnsureSuccess();

    private async Task TakeAsync(string name)
    {
        await cluster.Server.Admin.ApplyAsync(
            $$"""{apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolumeSnapshot, metadata: {name: {{name}} }, spec: {volume: disk} }""");
        await cluster.Server.Admin.OutputAsync("wait", $"replicatedvolumesnapshots/{name}", "--for=condition=Ready");
    }

    /// <summary>Binds the VolumeSnapshot "mine" to the snapshot "other". Its CRDs have no schema here.</summary>
    private async Task BindAsync(string toUid)
    {
        foreach ((string kind, string scope) in new[] { ("VolumeSnapshot", "Namespaced"), ("VolumeSnapshotContent", "Cluster") })
        {
            string plural = kind.ToLowerInvariant() + "s";
            await cluster.Server.Admin.ApplyAsync(
                $$"""
                apiVersion: apiextensions.k8s.io/v1
                kind: CustomResourceDefinition
                metadata: {name: {{plural}}.snapshot.storage.k8s.io, annotations: {api-approved.kubernetes.io: unapproved} }
                spec:
                  group: snapshot.storage.k8s.io
                  scope: {{scope}}
                  names: {kind: {{kind}}, plural: {{plural}} }
                  versions:
                    - name: v1
                      served: true
                      storage: true
                      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true} }
                """);
        }

        await cluster.Server.Admin.OutputAsync("wait", "--for=condition=Established", "crd", "--all");
        await cluster.Server.Admin.ApplyAsync(
            $$"""
            apiVersion: snapshot.storage.k8s.io/v1
            kind: VolumeSnapshot
            metadata: {name: mine}
            status: {boundVolumeSnapshotContentName: content}
            ---
            apiVersion: snapshot.storage.k8s.io/v1
            kind: VolumeSnapshotContent
            metadata: {name: content}
            spec:
              driver: csi.colo.dev
              deletionPolicy: Retain
              source: {snapshotHandle: other}
              volumeSnapshotRef: {namespace: default, name: mine, uid: {{toUid}} }
            status: {snapshotHandle: other}
            """);
    }

    private async Task<string> ReadAsync(string snapshot, int pattern)
    {
        await using RunningTool export = await cluster.RunAsAsync("owner", "snapshot", "export", snapshot);
        await Eventually.TrueAsync(() => export.Output.EndsWith('\n') || export.Process.HasExited, "the export listens");
        export.Output.ShouldStartWith("mine is at ", customMessage: export.Error);
        string uri = export.Output.Trim().Split(' ')[^1];
        (await Tool.RunAsync("nbdcopy", uri, "null:")).EnsureSuccess();
        string read = (await Tool.RunAsync("qemu-io", "-r", "-f", "raw", "-c", $"read -P {pattern} 0 12M", uri)).EnsureSuccess();
        (await Tool.RunAsync("/bin/kill", "-TERM", $"{export.Pid}")).EnsureSuccess();
        (await export.WaitAsync()).EnsureSuccess();
        return read;
    }

    private async Task<string> RefusalAsync(string user, string snapshot)
    {
        await using RunningTool export = await cluster.RunAsAsync(user, "snapshot", "export", snapshot);
        (await export.WaitAsync()).ExitCode.ShouldBe(1);
        return export.Error;
    }
}
