using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Local;
using static Colo.Operator.Tests.Provisioning.SnapshotController;
using static Colo.Operator.Tests.Provisioning.StorageCluster;

namespace Colo.Operator.Tests.Provisioning;

// Deletions of claims and snapshots that others still need, also with kubectl colo.
public sealed partial class ProvisionerTests
{
    private const string OtherClaims = $"/api/v1/namespaces/{Namespace}/persistentvolumeclaims";

    private string LateClass => $""" "storageClassName": "{name}-late" """;

    private string CloneSource => $$"""{{Block}}, "dataSource": {"kind": "PersistentVolumeClaim", "name": "{{name}}"}""";

    [Fact, Trait("Run", "rare")]
    public async Task A_claim_is_restored_as_it_was_although_all_objects_of_its_snapshot_are_deleted_before_its_first_pod()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block + """, "accessModes": ["ReadWriteMany"] """);
        await cluster.PatchAsync(Claim, """{"metadata": {"labels": {"example.com/tier": "db"} } }""");
        await WriteAsync(volume, Before);
        await CreateSnapshotAsync(name);
        JsonNode content = await ReadyContentAsync(name);
        (string own, string contentName) = ($"{OwnSnapshots}/{content["status"]!["snapshotHandle"]}", $"{content["metadata"]!["name"]}");
        await cluster.DeleteAsync(Claim);
        await cluster.GoneAsync(PersistentVolume);
        await cluster.DeleteAsync($"{Classes}/{name}");
        await Task.WhenAll(CreateClassAsync(Late), CreateLateClassAsync());

        (await SnapshotCommandAsync("restore", name, name)).EnsureSuccess();
        JsonNode claim = await cluster.GetAsync(Claim);
        ($"{claim["spec"]!["storageClassName"]}", $"{claim["spec"]!["accessModes"]![0]}").ShouldBe((name, "ReadWriteMany"));
        claim["metadata"]!["labels"]!.ToJsonString().ShouldBe("""{"example.com/tier":"db"}""");
        (await SnapshotCommandAsync("delete", name)).Error.ShouldContain($"the source of the pending claim default/{name}");

        // The stand-in neither keeps a VolumeSnapshot nor marks the content of one that is kept.
        await AsStandInAsync($"{VolumeSnapshots}/{name}", """ "finalizers": ["example.com/as-source"] """);
        await AsStandInAsync(
            $"{Contents}/{contentName}", """ "annotations": {"snapshot.storage.kubernetes.io/volumesnapshot-being-deleted": "yes"} """);
        foreach (string path in new[] { $"{VolumeSnapshots}/{name}", own, $"{Contents}/{contentName}" })
        {
            await cluster.DeleteAsync(path);
        }

        await EventAsync(contentName, $"waits until the claim default/{name}");
        await UntilAsync(own, s => $"{s["status"]!["message"]}".Contains($"claim default/{name}", StringComparison.Ordinal), "it waits");
        await SelectNodeAsync(cluster.Colo.Node("a"));
        await BoundAsync();
        await ShouldStartWithAsync($"pvc-{claim["metadata"]!["uid"]}", Before);
        await AsStandInAsync($"{VolumeSnapshots}/{name}", """ "finalizers": null """);
        await Task.WhenAll(cluster.GoneAsync($"{Contents}/{contentName}"), cluster.GoneAsync(own), NothingIsLeftAsync());
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_claim_of_another_namespace_keeps_neither_a_snapshot_nor_a_volume()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block);
        await CreateSnapshotAsync(name);
        JsonNode content = await ReadyContentAsync(name);
        string source = $$""" "spec": {"source": {"volumeSnapshotContentName": "{{content["metadata"]!["name"]}}"} }""";
        await cluster.CreateAsync($"{Api}/namespaces/{Namespace}/volumesnapshots", Standard("VolumeSnapshot", name, source));
        await cluster.CreateAsync(OtherClaims, ClaimJson(name + "-restore", "16Mi", $"{LateClass}, {From(name)}"));
        await cluster.CreateAsync(OtherClaims, ClaimJson(name + "-clone", "16Mi", $"{LateClass}, {CloneSource}"));

        await cluster.DeleteAsync($"{OwnSnapshots}/{content["status"]!["snapshotHandle"]}");
        await cluster.DeleteAsync(Claim);
        await Task.WhenAll(NoSnapshotIsLeftAsync(), NothingIsLeftAsync());
    }

    [Fact]
    public async Task A_clone_gets_the_data_of_a_source_that_is_deleted_before_its_first_pod_and_a_later_clone_does_not()
    {
        await Task.WhenAll(CreateClaimAsync(claim: Block), CreateLateClassAsync());
        await BoundAsync();
        await WriteAsync(volume, Before);
        JsonNode clone = await cluster.CreateAsync(Claims, ClaimJson(name + "-early", "16Mi", $"{LateClass}, {CloneSource}"));

        await cluster.DeleteAsync(Claim);
        await EventAsync(volume, $"until it is copied to the claim default/{name}-early");
        await cluster.DeleteAsync(PersistentVolume);
        DateTimeOffset released = (DateTimeOffset)(await cluster.GetAsync(PersistentVolume))["status"]!["lastPhaseTransitionTime"]!;
        await Eventually.TrueAsync(() => DateTimeOffset.UtcNow > released.AddSeconds(1), "a new claim has a later timestamp");
        await CreateCloneAsync();
        await EventAsync(name + "-clone", $"The source claim default/{name} does not exist");

        await cluster.PatchAsync(Claim + "-early", """{"metadata": {"annotations": {"volume.kubernetes.io/selected-node": "any"} } }""");
        await PhaseAsync(Claim + "-early", "Bound");
        await ShouldStartWithAsync($"pvc-{clone["metadata"]!["uid"]}", Before);
        await NothingIsLeftAsync();
        await cluster.DeleteAsync(Claim + "-clone");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_volume_gets_the_data_of_a_claim_that_is_deleted_while_the_operator_is_down()
    {
        await CreateClaimAsync(claim: Block);
        await BoundAsync();
        await cluster.StopOperatorAsync();
        string copy = await CreateTenantVolumeAsync(name, "16Mi", "pvc", name);
        await cluster.DeleteAsync(Claim);
        await PhaseAsync(PersistentVolume, "Released");

        await RunOperatorAsync();
        await UntilAsync(copy, found => (string?)found["status"]?["recordFill"]?["state"] == "Complete", "it is filled");
        await NothingIsLeftAsync();
    }

    [Fact]
    public async Task A_deleted_claim_waits_for_a_snapshot_that_is_not_taken_but_not_for_a_failing_upload()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block, """ "parameters": {"backupTarget": "broken"} """);
        await WriteAsync(volume, Before);
        await cluster.PatchAsync(Volume, """{"spec": {"snapshots": {"maxCount": 1} } }""");
        await CreateSnapshotAsync(name);
        await SnapshotErrorAsync(name, "NoTarget");
        await CreateSnapshotAsync(name + "-untaken");
        await AsStandInAsync(Claim, """ "finalizers": ["snapshot.storage.kubernetes.io/pvc-as-source-protection"] """);

        await cluster.DeleteAsync(Claim);
        await EventAsync(name, $"run: kubectl delete volumesnapshot -n default {name}-untaken");
        await cluster.DeleteAsync($"{VolumeSnapshots}/{name}-untaken");

        // This change saves the wait for the operator's next poll, after which the claim is gone.
        await cluster.Colo.Admin.RunAsync("label", "pvc", "-n", "default", name, "changed=yes");
        await Task.WhenAll(cluster.GoneAsync(Claim), cluster.GoneAsync(PersistentVolume));
        await ShouldStartWithAsync(await RestoreAsync(name, "16Mi"), Before);
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_commands_show_and_accept_the_names_of_a_VolumeSnapshot_and_of_a_group()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block);
        await CreateLabelledPairAsync();
        await WriteAsync(volume, Before);
        await CreateSnapshotAsync(name);
        await cluster.CreateAsync(GroupSnapshots, Standard("VolumeGroupSnapshot", name + "-all", $$"""
            "spec": {"volumeGroupSnapshotClassName": "{{name}}", "source": {"selector": {"matchLabels": {"app": "{{name}}"} } } }
            """));
        string handle = $"{(await ReadyContentAsync(name))["status"]!["snapshotHandle"]}";
        await IsReadyAsync($"{GroupSnapshots}/{name}-all");
        await WriteAsync(volume, After);

        string table = (await SnapshotCommandAsync("list", name, "-o", "wide")).EnsureSuccess();
        table.ShouldMatch($@"\n{name} +pvc/{name} +Ready");
        table.ShouldContain($" {name}-all ");
        JsonNode listed = JsonNode.Parse((await SnapshotCommandAsync("list", name, "-o", "json")).EnsureSuccess())!.AsArray()
            .Single(snapshot => (string?)snapshot!["metadata"]!["name"] == handle)!;
        ((string?)listed["metadata"]!["annotations"]!["colo.dev/given-name"]).ShouldBe(name);
        (await SnapshotCommandAsync("revert", name)).EnsureSuccess().ShouldContain($"is reverted to {name}");
        await ShouldStartWithAsync(volume, Before);

        await BindHandleAsync(name + "-alias", handle);
        await ReadyContentAsync(name + "-alias");
        (await SnapshotCommandAsync("restore", name + "-alias", name + "-copy")).EnsureSuccess();
        await PhaseAsync(Claim + "-copy", "Bound");
        (await cluster.GetAsync(Claim + "-copy"))["metadata"]!["labels"].ShouldBeNull("a schedule would select the copy");
        (await SnapshotCommandAsync("delete", name)).Error.ShouldContain($"kubectl delete volumesnapshot -n default {name}-alias");
        await cluster.PatchAsync($"{Contents}/{name}-alias", """{"spec": {"deletionPolicy": "Retain"} }""");
        await cluster.DeleteAsync($"{VolumeSnapshots}/{name}-alias");
        await cluster.GoneAsync($"{VolumeSnapshots}/{name}-alias");

        (await SnapshotCommandAsync("delete", name)).EnsureSuccess().ShouldBe($"snapshot default/{name} is deleted\n");
        (await SnapshotCommandAsync("delete", name + "-all")).EnsureSuccess();
        await Task.WhenAll(cluster.GoneAsync($"{VolumeSnapshots}/{name}"), cluster.GoneAsync($"{GroupSnapshots}/{name}-all"));
    }

    private Task<JsonNode> CreateLateClassAsync() => CreateClassAsync($$"""{{Late}}, "metadata": {"name": "{{name}}-late"}""");

    private Task AsStandInAsync(string path, string metadata) =>
        IsReal ? Task.CompletedTask : cluster.PatchAsync(path, $$"""{"metadata": { {{metadata}} } }""");

    private async Task<ToolResult> SnapshotCommandAsync(params string[] arguments)
    {
        await Eventually.TrueAsync(async () => (await ItemsAsync("/apis/colo.dev/v1alpha1/colonodes")).Length > 0, "a node is published");
        return await Tool.RunAsync(
            Built.Program("Colo.Cli", "coloctl"),
            ["snapshot", .. arguments, "-n", "default", "--kubeconfig", cluster.Colo.Server.AdminKubeconfig]);
    }
}
