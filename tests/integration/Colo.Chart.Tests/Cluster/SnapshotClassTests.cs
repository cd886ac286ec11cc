using System.Text.Json.Nodes;
using Colo.Chart.Tests.Render;
using Colo.Testing;

namespace Colo.Chart.Tests.Cluster;

public sealed class SnapshotClassTests
{
    [Fact, Trait("Run", "rare")]
    public async Task The_operator_creates_the_class_when_its_CRD_appears_and_the_next_upgrade_adopts_it()
    {
        string[] values = ["--set", "csi.snapshotClass.parameters.backupTarget=offsite,csi.snapshotClass.deletionPolicy=Retain"];
        await using InstalledChart cluster = new();
        await cluster.InitializeAsync();

        // An administrator's own class for groups must stay the only one.
        await cluster.Admin.ApplyAsync(Crd("groupsnapshot", "VolumeGroupSnapshotClass"));
        await cluster.Admin.OutputAsync("wait", "--for=condition=Established", "crd", "--all");
        await cluster.Admin.ApplyAsync(Class("groupsnapshot", "VolumeGroupSnapshotClass", "csi.colo.dev"));
        using TempDirectory root = new();
        await using ShippedProgram running = await ShippedProgram.StartOperatorAsync(cluster, root.Path, more: values);
        await Eventually.TrueAsync(
            async () => (await cluster.Admin.OutputAsync("get", "leases", "-n", ColoChart.Namespace, "-o=name")).Length > 0, "it leads");

        await cluster.Admin.ApplyAsync(Crd("snapshot", "VolumeSnapshotClass"));

        await Eventually.TrueAsync(
            async () => (await cluster.Admin.RunAsync("get", "volumesnapshotclass/colo")).ExitCode == 0, "the class exists");
        JsonNode created = await cluster.Admin.JsonAsync("get", "volumesnapshotclass/colo");
        ($"{created["driver"]}", $"{created["deletionPolicy"]}", $"{created["parameters"]!["backupTarget"]}")
            .ShouldBe(("csi.colo.dev", "Retain", "offsite"));
        $"{created["metadata"]!["annotations"]!["snapshot.storage.kubernetes.io/is-default-class"]}".ShouldBe("true");
        (await cluster.Admin.JsonAsync("get", "volumegroupsnapshotclasses"))["items"]!.AsArray().ShouldHaveSingleItem();
        (await cluster.Admin.RunWithInputAsync(
            Class("snapshot", "VolumeSnapshotClass", "other.example.com"), "create", "--validate=false", "-f", "-",
            $"--as=system:serviceaccount:{ColoChart.Namespace}:colo-operator")).Error.ShouldContain("only snapshot classes of the driver");

        (await cluster.InstallAsync("upgrade", ["--reuse-values", .. values])).EnsureSuccess();

        JsonNode adopted = (await cluster.Admin.JsonAsync("get", "volumesnapshotclass/colo"))["metadata"]!;
        ($"{adopted["uid"]}", $"{adopted["labels"]!["app.kubernetes.io/instance"]}")
            .ShouldBe(($"{created["metadata"]!["uid"]}", ColoChart.Release));
    }

    private static string Class(string group, string kind, string driver) =>
        $"apiVersion: {group}.storage.k8s.io/v1\nkind: {kind}\nmetadata: {{name: own}}\ndriver: {driver}";

    private static string Crd(string group, string kind) =>
        $$"""
        apiVersion: apiextensions.k8s.io/v1
        kind: CustomResourceDefinition
        metadata:
          name: {{kind.ToLowerInvariant()}}es.{{group}}.storage.k8s.io
          annotations: {api-approved.kubernetes.io: "unapproved, a stand-in for tests"}
        spec:
          group: {{group}}.storage.k8s.io
          scope: Cluster
          names: {kind: {{kind}}, plural: {{kind.ToLowerInvariant()}}es}
          versions:
            - name: v1
              served: true
              storage: true
              schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true} }
        """;
}
