using System.Text.Json.Nodes;
using Colo.Blocks;
using Colo.Nbd.Client;
using Colo.Testing;
using Colo.Testing.Kube;
using static Colo.Operator.Tests.Provisioning.SnapshotController;
using static Colo.Operator.Tests.Provisioning.StorageCluster;

namespace Colo.Operator.Tests.Provisioning;

// VolumeSnapshots, restores, and clones of claims that are in use.
public sealed partial class ProvisionerTests
{
    private const string OwnSnapshots = $"/apis/colo.dev/v1alpha1/namespaces/{Namespace}/replicatedvolumesnapshots";
    private const string VolumeSnapshots = $"{Api}/namespaces/default/volumesnapshots";
    private const string GroupSnapshots = $"{GroupApi}/namespaces/default/volumegroupsnapshots";
    private const string Contents = $"{Api}/volumesnapshotcontents";

    private static readonly byte[] Before = ImageServer.Content(1 << 20);
    private static readonly byte[] After = [.. Before.Select(b => (byte)~b)];

    [Fact]
    public async Task A_snapshot_outlives_its_claim_and_restores_the_former_content_into_a_larger_one()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block);
        await WriteAsync(volume, Before);
        await CreateSnapshotAsync(name);
        JsonNode content = await ReadyContentAsync(name);
        await WriteAsync(volume, After);

        string own = $"{OwnSnapshots}/{content["status"]!["snapshotHandle"]}";
        ((long)content["status"]!["restoreSize"]!).ShouldBe(16 << 20);
        DateTimeOffset taken = (DateTimeOffset)(await cluster.GetAsync(own))["status"]!["time"]!;
        ((long)content["status"]!["creationTime"]! / 1_000_000).ShouldBe(taken.ToUnixTimeMilliseconds());
        JsonNode annotations = (await cluster.GetAsync(own))["metadata"]!["annotations"]!;
        ((string?)annotations["colo.dev/claim"], (string?)annotations["colo.dev/volume-mode"]).ShouldBe(($"default/{name}", "Block"));

        await cluster.DeleteAsync(Claim);
        await cluster.GoneAsync(PersistentVolume);
        await ShouldStartWithAsync(await RestoreAsync(name, "32Mi"), Before);
        (await SnapshotCommandAsync("restore", name, name + "-copy")).EnsureSuccess();
        await PhaseAsync(Claim + "-copy", "Bound");

        await cluster.DeleteAsync($"{VolumeSnapshots}/{name}");
        await Task.WhenAll(cluster.GoneAsync($"{Contents}/{content["metadata"]!["name"]}"), cluster.GoneAsync(own), NothingIsLeftAsync());
    }

    [Fact]
    public async Task A_restore_that_does_not_fit_or_names_the_snapshot_of_another_namespace_gets_no_volume()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(size: "32Mi");
        await CreateSnapshotAsync(name);
        string content = (string)(await ReadyContentAsync(name))["metadata"]!["name"]!;
        string xfs = name + "-xfs", foreign = $"/api/v1/namespaces/{Namespace}/persistentvolumeclaims";
        await cluster.CreateAsync(
            Classes,
            $$"""{"metadata": {"name": "{{xfs}}"}, "provisioner": "csi.colo.dev", "parameters": {"csi.storage.k8s.io/fstype": "xfs"} }""");

        // This VolumeSnapshot claims to be bound to the victim's content.
        string forged = $"{Api}/namespaces/{Namespace}/volumesnapshots";
        await cluster.CreateAsync(
            forged, Standard("VolumeSnapshot", name, $$""" "spec": {"source": {"volumeSnapshotContentName": "{{content}}"} }"""));
        await cluster.PatchAsync(
            $"{forged}/{name}/status", $$"""{"status": {"boundVolumeSnapshotContentName": "{{content}}", "readyToUse": true} }""");

        (string Collection, string Suffix, string Size, string Fields, string Event)[] cases =
        [
            (Claims, "-small", "16Mi", From(name), "The snapshot has 32Mi. Create the claim again with at least that size"),
            (Claims, "-raw", "32Mi", $"{Block}, {From(name)}", "has volumeMode Filesystem, and this claim has Block"),
            (Claims, "-xfs", "32Mi", $"\"storageClassName\": \"{xfs}\", {From(name)}", "The snapshot has ext4, and this claim has xfs"),
            (Claims, "-typo", "32Mi", From("missing"), "The VolumeSnapshot default/missing does not exist"),
            (foreign, "-thief", "32Mi", From(name), $"The VolumeSnapshot {Namespace}/{name} is not bound"),
        ];
        foreach ((string collection, string suffix, string size, string fields, string text) in cases)
        {
            JsonNode claim = await cluster.CreateAsync(collection, ClaimJson(name + suffix, size, fields));
            await EventAsync(name + suffix, text);
            (await cluster.FindAsync($"{VolumesPath}/pvc-{claim["metadata"]!["uid"]}")).ShouldBeNull();
            await cluster.DeleteAsync($"{collection}/{name}{suffix}");
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_retained_snapshot_is_bound_again_by_its_handle()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block, """ "deletionPolicy": "Retain" """);
        await WriteAsync(volume, Before);
        await CreateSnapshotAsync(name);
        JsonNode content = await ReadyContentAsync(name);
        (string handle, string path) = ((string)content["status"]!["snapshotHandle"]!, $"{Contents}/{content["metadata"]!["name"]}");
        await WriteAsync(volume, After);
        await cluster.DeleteAsync($"{VolumeSnapshots}/{name}");
        await cluster.GoneAsync($"{VolumeSnapshots}/{name}");
        await cluster.DeleteAsync(path);
        await cluster.GoneAsync(path);

        await BindHandleAsync(name + "-typo", "../" + handle);
        await SnapshotErrorAsync(name + "-typo", "does not exist");
        await BindHandleAsync(name, handle);
        await ReadyContentAsync(name);
        await ShouldStartWithAsync(await RestoreAsync(name, "16Mi"), Before);

        await cluster.DeleteAsync($"{VolumeSnapshots}/{name}");
        await cluster.GoneAsync($"{OwnSnapshots}/{handle}");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_snapshot_names_a_wrong_parameter_and_is_taken_when_its_class_is_corrected()
    {
        await using SnapshotController controller =
            await PrepareSnapshotsAsync(snapshotClass: """ "parameters": {"backuptarget": "s3"} """);
        await CreateSnapshotAsync(name);
        await SnapshotErrorAsync(name, "'backuptarget' of the snapshot class is unknown (allowed: backupTarget, keepLocal, freeze)");

        await cluster.PatchAsync($"{Api}/volumesnapshotclasses/{name}", """{"parameters": null}""");
        (await ReadyContentAsync(name))["status"]!["error"].ShouldBeNull();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_snapshot_that_cannot_be_taken_says_why_and_can_be_deleted()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync();
        await cluster.PatchAsync(Volume, """{"spec": {"snapshots": {"maxCount": 0} } }""");
        await CreateSnapshotAsync(name);
        await SnapshotErrorAsync(name, "maxCount");
        JsonNode content = await ContentAsync(name);
        content["status"]!["creationTime"].ShouldBeNull();

        await cluster.DeleteAsync($"{VolumeSnapshots}/{name}");
        await cluster.GoneAsync($"{Contents}/{content["metadata"]!["name"]}");
        await NoSnapshotIsLeftAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_operator_that_is_killed_after_it_created_a_snapshot_leaks_none()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync();
        Func<Task> crash = await cluster.RunOperatorUntilAsync(withSocket: false, $"POST {OwnSnapshots}");
        await CreateSnapshotAsync(name);
        await crash();
        (await OwnSnapshotsAsync()).Length.ShouldBe(1);
        await cluster.DeleteAsync($"{VolumeSnapshots}/{name}");

        await RunOperatorAsync();
        await NoSnapshotIsLeftAsync();
    }

    [Fact]
    public async Task A_group_snapshot_has_one_time_for_its_claims_and_its_deletion_removes_all_members()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block);
        await CreateLabelledPairAsync();
        await cluster.CreateAsync(
            GroupSnapshots,
            Standard("VolumeGroupSnapshot", name, $$"""
                "spec": {"volumeGroupSnapshotClassName": "{{name}}", "source": {"selector": {"matchLabels": {"app": "{{name}}"} } } }
                """));

        JsonNode group = await IsReadyAsync($"{GroupSnapshots}/{name}");
        string content = $"{GroupApi}/volumegroupsnapshotcontents/{group["status"]!["boundVolumeGroupSnapshotContentName"]}";
        JsonArray members = (await cluster.GetAsync(content))["status"]!["volumeSnapshotInfoList"]!.AsArray();
        members.Select(member => (string?)member!["volumeHandle"]).Distinct().Count().ShouldBe(2);
        members.Select(member => (long)member!["creationTime"]!).Distinct().ShouldHaveSingleItem();
        if (IsReal)
        {
            JsonNode member = (await ItemsAsync(VolumeSnapshots))
                .First(s => (string?)s["metadata"]!["ownerReferences"]?[0]!["name"] == name);
            await RestoreAsync((string)member["metadata"]!["name"]!, "16Mi");
        }

        await cluster.DeleteAsync($"{GroupSnapshots}/{name}");
        await cluster.GoneAsync(content);
        await Task.WhenAll(members.Select(member => cluster.GoneAsync($"{OwnSnapshots}/{member!["snapshotHandle"]}")));
    }

    [Fact]
    public async Task The_operator_may_not_touch_the_snapshots_of_other_drivers_or_of_users()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync();
        await BindHandleAsync(name, "any", driver: "other.example.com");
        Kubectl asOperator = cluster.Colo.Server.KubectlFor(cluster.Colo.OperatorKubeconfig);

        // The API server needs a moment until it applies a policy to a new kind.
        await RefusedAsync("only snapshot contents of the driver", "annotate", "--overwrite", "volumesnapshotcontent", name, "a=b");
        await RefusedAsync("only snapshots with the label", "delete", "-n", "default", "volumesnapshot", name);

        Task RefusedAsync(string text, params string[] arguments) => Eventually.TrueAsync(
            async () => (await asOperator.RunAsync([.. arguments, "--dry-run=server"])).Error.Contains(text, StringComparison.Ordinal),
            text);
    }

    [Fact]
    public async Task A_claim_that_is_in_use_is_cloned_through_a_snapshot_that_is_deleted_afterwards()
    {
        await CreateClaimAsync(claim: Block);
        await BoundAsync();
        await using NbdClientDevice guest = await ConnectAsync(volume);
        (await guest.WriteAsync(0, Before)).ShouldBe(BlockStatus.Ok);

        string clone = await CreateCloneAsync();
        await PhaseAsync($"{Claims}/{name}-clone", "Bound");

        (await guest.WriteAsync(0, After)).ShouldBe(BlockStatus.Ok);
        await ShouldStartWithAsync(clone, Before);
        await NoSnapshotIsLeftAsync();
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task The_snapshot_of_a_clone_is_deleted_after_the_operator_was_killed(bool deletesClone)
    {
        await CreateClaimAsync(claim: Block);
        await BoundAsync();
        await using NbdClientDevice guest = await ConnectAsync(volume);
        Func<Task> crash = await cluster.RunOperatorUntilAsync(withSocket: false, $"POST {OwnSnapshots}");
        string clone = await CreateCloneAsync();
        await crash();
        (await OwnSnapshotsAsync()).Length.ShouldBe(1);
        if (deletesClone)
        {
            await cluster.DeleteAsync($"{Claims}/{name}-clone");
        }

        await RunOperatorAsync();
        await (deletesClone ? cluster.GoneAsync($"{VolumesPath}/{clone}") : PhaseAsync($"{Claims}/{name}-clone", "Bound"));
        await NoSnapshotIsLeftAsync();
    }

    /// <summary>Creates a bound claim and both snapshot classes, all with this test's name.</summary>
    private async Task<SnapshotController> PrepareSnapshotsAsync(string claim = "", string snapshotClass = "", string size = "16Mi")
    {
        SnapshotController controller = await StartAsync(cluster);
        const string fields = """ "driver": "csi.colo.dev", "deletionPolicy": "Delete" """;
        await cluster.CreateAsync($"{Api}/volumesnapshotclasses", With(Standard("VolumeSnapshotClass", name, fields), snapshotClass));
        await cluster.CreateAsync($"{GroupApi}/volumegroupsnapshotclasses", Standard("VolumeGroupSnapshotClass", name, fields));
        await CreateClaimAsync(claim: claim, size: size);
        await BoundAsync();
        return controller;
    }

    /// <summary>Adds a second claim, and gives both the label app with this test's name.</summary>
    private async Task CreateLabelledPairAsync()
    {
        await cluster.CreateAsync(Claims, ClaimJson(name + "-b", "16Mi", Block));
        foreach (string claim in new[] { Claim, Claim + "-b" })
        {
            await cluster.PatchAsync(claim, $$"""{"metadata": {"labels": {"app": "{{name}}"} } }""");
            await PhaseAsync(claim, "Bound");
        }
    }

    private static string Standard(string kind, string objectName, string fields) => With(
        $$"""
        {"apiVersion": "{{(kind.Contains("Group", StringComparison.Ordinal) ? "group" : "")}}snapshot.storage.k8s.io/v1",
         "kind": "{{kind}}", "metadata": {"name": "{{objectName}}"} }
        """,
        fields);

    private static string From(string snapshot) =>
        $$""" "dataSource": {"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "{{snapshot}}"} """;

    private Task<JsonNode> CreateSnapshotAsync(string snapshot, string fields = "") => cluster.CreateAsync(
        VolumeSnapshots,
        With(
            Standard("VolumeSnapshot", snapshot, $$"""
                "spec": {"volumeSnapshotClassName": "{{name}}", "source": {"persistentVolumeClaimName": "{{name}}"} }
                """),
            fields));

    private async Task BindHandleAsync(string snapshot, string handle, string driver = "csi.colo.dev")
    {
        await cluster.CreateAsync(Contents, Standard("VolumeSnapshotContent", snapshot, $$"""
            "spec": {"driver": "{{driver}}", "deletionPolicy": "Delete", "source": {"snapshotHandle": "{{handle}}"},
                     "volumeSnapshotRef": {"namespace": "default", "name": "{{snapshot}}"} }
            """));
        await CreateSnapshotAsync(snapshot, $$""" "spec": {"source": {"volumeSnapshotContentName": "{{snapshot}}"} } """);
    }

    private async Task<JsonNode> UntilAsync(string path, Func<JsonNode, bool> holds, string what)
    {
        JsonNode? found = null;
        try
        {
            await Eventually.TrueAsync(async () => (found = await cluster.FindAsync(path)) is not null && holds(found), $"{path}: {what}");
            return found!;
        }
        catch (TimeoutException e)
        {
            throw new TimeoutException($"{e.Message}\n{found}", e);
        }
    }

    private Task<JsonNode> IsReadyAsync(string path) => UntilAsync(path, s => (bool?)s["status"]?["readyToUse"] == true, "it is ready");

    private Task<JsonNode> SnapshotErrorAsync(string snapshot, string text) => UntilAsync(
        $"{VolumeSnapshots}/{snapshot}", s => $"{s["status"]?["error"]?["message"]}".Contains(text, StringComparison.Ordinal), text);

    private async Task<JsonNode> ReadyContentAsync(string snapshot)
    {
        await IsReadyAsync($"{VolumeSnapshots}/{snapshot}");
        return await ContentAsync(snapshot);
    }

    private async Task<JsonNode> ContentAsync(string snapshot) => await cluster.GetAsync(
        $"{Contents}/{(await cluster.GetAsync($"{VolumeSnapshots}/{snapshot}"))["status"]!["boundVolumeSnapshotContentName"]}");

    /// <summary>Returns the name of the new volume when its claim is bound.</summary>
    private async Task<string> RestoreAsync(string snapshot, string size)
    {
        JsonNode claim = await cluster.CreateAsync(Claims, ClaimJson(name + "-restored", size, $"{Block}, {From(snapshot)}"));
        await PhaseAsync($"{Claim}-restored", "Bound");
        return "pvc-" + claim["metadata"]!["uid"];
    }

    private async Task<string> CreateCloneAsync()
    {
        string source = $$"""{{Block}}, "dataSource": {"kind": "PersistentVolumeClaim", "name": "{{name}}"}""";
        return "pvc-" + (await cluster.CreateAsync(Claims, ClaimJson(name + "-clone", "16Mi", source)))["metadata"]!["uid"];
    }

    private async Task WriteAsync(string volumeName, byte[] content)
    {
        await using NbdClientDevice guest = await ConnectAsync(volumeName);
        (await guest.WriteAsync(0, content)).ShouldBe(BlockStatus.Ok);
    }

    private async Task<JsonNode[]> ItemsAsync(string path) => [.. (await cluster.GetAsync(path))["items"]!.AsArray().OfType<JsonNode>()];

    private async Task<JsonNode[]> OwnSnapshotsAsync() =>
        [.. (await ItemsAsync(OwnSnapshots)).Where(snapshot => (string?)snapshot["spec"]!["volume"] == volume)];

    private Task NoSnapshotIsLeftAsync() =>
        Eventually.TrueAsync(async () => (await OwnSnapshotsAsync()).Length == 0, "the volume has no snapshot");
}
