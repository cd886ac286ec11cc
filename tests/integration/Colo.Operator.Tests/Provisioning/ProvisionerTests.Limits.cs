using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;
using static Colo.Operator.Tests.Provisioning.SnapshotController;
using static Colo.Operator.Tests.Provisioning.StorageCluster;

namespace Colo.Operator.Tests.Provisioning;

// What limits the storage of one tenant, and what its unreadable objects must not cause.
public sealed partial class ProvisionerTests
{
    [Fact]
    public async Task A_deleted_claim_and_the_snapshot_that_keeps_its_volume_count_against_the_limit_of_their_namespace()
    {
        await cluster.RunOperatorWithAsync("--csi-namespace-limit=2");
        await using SnapshotController controller = await StartAsync(cluster);
        await cluster.CreateAsync(
            $"{Api}/volumesnapshotclasses",
            Standard("VolumeSnapshotClass", name, """ "driver": "csi.colo.dev", "deletionPolicy": "Delete" """));
        await CreateClassAsync("");
        await cluster.Colo.Server.CreateAsync("/api/v1/namespaces", name);
        string claims = $"/api/v1/namespaces/{name}/persistentvolumeclaims", snapshots = $"{Api}/namespaces/{name}/volumesnapshots";
        string spec = $$""" "spec": {"volumeSnapshotClassName": "{{name}}", "source": {"persistentVolumeClaimName": "first"} } """;
        await cluster.CreateAsync(claims, ClaimJson("first", "16Mi", ""));
        await PhaseAsync($"{claims}/first", "Bound");
        await cluster.CreateAsync(snapshots, Standard("VolumeSnapshot", "kept", spec));
        await IsReadyAsync($"{snapshots}/kept");

        await cluster.CreateAsync(snapshots, Standard("VolumeSnapshot", "refused", spec));
        await UntilAsync($"{snapshots}/refused", s => $"{s["status"]}".Contains("its limit is 2", StringComparison.Ordinal), "refused");
        await cluster.DeleteAsync($"{snapshots}/refused");
        await cluster.DeleteAsync($"{claims}/first");
        await cluster.GoneAsync($"{claims}/first");
        await cluster.CreateAsync(claims, ClaimJson(name + "-second", "16Mi", ""));
        await EventAsync(name + "-second", $"The namespace {name} has 2 volumes and snapshots");

        await cluster.DeleteAsync($"{snapshots}/kept");
        await PhaseAsync($"{claims}/{name}-second", "Bound");
    }

    [Fact]
    public async Task A_schedule_deletes_no_snapshot_while_it_cannot_read_one()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block);
        await cluster.PatchAsync(Claim, $$"""{"metadata": {"labels": {"app": "{{name}}"} } }""");
        foreach (int year in new[] { Year - 5, Year - 4, Year - 3 })
        {
            await CreateSnapshotAsync($"{name}-{year}", $$"""
                "metadata": {"name": "{{name}}-{{year}}", "labels": {"colo.dev/schedule": "{{name}}"},
                             "annotations": {"colo.dev/scheduled-at": "{{year}}-01-01T00:00:00Z"} }
                """);
            await ReadyContentAsync($"{name}-{year}");
        }

        string unreadable = $"{VolumeSnapshots}/{name}-{Year - 3}";
        await cluster.PatchAsync(unreadable, $$"""{"spec": {"padding": "{{new string('x', 600_000)}}"} }""");
        await ResumeScheduleAsync(""" "keep": {"last": 1} """);

        $"{(await ScheduleSucceedsAsync())["status"]}".ShouldContain($"No snapshot is deleted, because the operator cannot read {name}-");
        (await ItemsAsync($"{VolumeSnapshots}?labelSelector=colo.dev/schedule%3D{name}")).Length.ShouldBe(4);
        await cluster.DeleteAsync(Schedule);
        await cluster.DeleteAsync($"{VolumeSnapshots}?labelSelector=colo.dev/schedule%3D{name}");
        await NoSnapshotIsLeftAsync();
    }

    [Fact]
    public async Task The_sample_quota_counts_every_kind_that_it_names_and_limits_the_sizes_in_its_namespace_only()
    {
        KubeApiServer server = cluster.Colo.Server;
        await using SnapshotController controller = await StartAsync(cluster);
        await server.Admin.OutputAsync(
            "apply", "--server-side", "-f", Path.Combine(Built.Repository, "crds", "colo.dev_protectedvirtualmachines.yaml"));
        await server.CreateAsync("/api/v1/namespaces", name);
        await server.Admin.OutputAsync("apply", "-n", name, "-f", Path.Combine(Built.Repository, "config", "samples", "tenant-quota.yaml"));
        await using IAsyncDisposable quotas = await server.StartControllersAsync("resourcequota-controller");

        // The controller reports no usage for a name that the API server does not serve.
        await UntilAsync(
            $"/api/v1/namespaces/{name}/resourcequotas/colo-tenant",
            quota => quota["status"]?["used"]?.AsObject().Count == quota["spec"]!["hard"]!.AsObject().Count,
            "every resource is counted");
        await Eventually.TrueAsync(
            async () => await RefusalAsync(name, """ "size": "101Gi" """) == "spec.size exceeds the maximum of the LimitRange colo-tenant",
            "the policy is in force");
        (await RefusalAsync(name, """ "size": 107374186496 """)).ShouldStartWith("spec.size exceeds");
        (await RefusalAsync(name, """ "size": "1Gi", "buffer": {"sizeLimit": "3Gi"} """)).ShouldStartWith("spec.buffer.sizeLimit exceeds");
        (await RefusalAsync(name, """ "size": "67Gi", "replicas": 3 """)).ShouldStartWith("with three copies");
        (await RefusalAsync(name, """ "size": "66Gi", "replicas": 3 """, "?dryRun=All")).ShouldBeNull();
        (await RefusalAsync("default", """ "size": "101Gi" """, "?dryRun=All")).ShouldBeNull();
        for (int i = 0; i < 10; i++)
        {
            (await RefusalAsync(name, """ "size": "100Gi" """)).ShouldBeNull();
        }

        (await RefusalAsync(name, """ "size": "1Gi" """)).ShouldNotBeNull().ShouldContain("count/replicatedvolumes.colo.dev=10");

        async Task<string?> RefusalAsync(string space, string spec, string query = "")
        {
            JsonNode document = JsonNode.Parse($$"""
                {"apiVersion": "colo.dev/v1alpha1", "kind": "ReplicatedVolume", "metadata": {"generateName": "v-"}, "spec": { {{spec}} } }
                """)!;
            string path = VolumesPath.Replace(Namespace, space, StringComparison.Ordinal);
            KubeAnswer answer = await server.SendAsync(HttpMethod.Post, path + query, document);
            return answer.IsSuccess ? null : $"{answer.Body["message"]}".Split("denied request: ")[^1];
        }
    }
}
