using System.Net;
using System.Text.Json.Nodes;
using Colo.Cli.Manifests;
using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Vms;

/// <summary>The volumes of VMs on real agents. No kubelet starts the pods, so qemu-io stands in for the guest.</summary>
public sealed class VmDiskTests(KubeApiServerFixture kube) : VmClusterTest(kube)
{
    private const string MergePatch = "application/merge-patch+json";

    [Fact, Trait("Run", "rare")]
    public async Task VMs_of_a_group_that_are_created_together_on_two_nodes_boot_on_three()
    {
        string[] names = ["dc1", "dc2", "dc3"];
        await StartAsync("a", "b", "c");
        string spec = $"size: 16Mi, placement: {{primaryNode: {Cluster.Node("a")}, secondaryNode: {Cluster.Node("b")}}}";
        await Task.WhenAll(names.Select(name => Cluster.CreateVolumeAsync(name, spec)));
        await Task.WhenAll(names.Select(name => Cluster.PhaseAsync(name, "Protected")));

        KubeAnswer[] created = await Task.WhenAll(names.Select(name => Cluster.Server.SendAsync(HttpMethod.Post, Vms, JsonNode.Parse(
            $$$"""
            {"apiVersion": "colo.dev/v1alpha1", "kind": "ProtectedVirtualMachine", "metadata": {"name": "{{{name}}}"},
             "spec": {"memory": "64Mi", "antiAffinityGroup": "dc", "disks": [{"name": "root", "volume": "{{{name}}}"}]}}
            """))));

        created.ShouldAllBe(answer => answer.IsSuccess);
        VmStatus?[] all = [];
        await Eventually.TrueAsync(
            async () => (all = await Task.WhenAll(names.Select(async name => VolumeDocument.FromJson<ProtectedVirtualMachine>(
                $"{(await Cluster.Server.SendAsync(HttpMethod.Get, $"{Vms}/{name}")).Body}").Status)))
                .All(s => s?.Record.Primary is not null),
            "all have booted");
        all.Select(s => s!.Record.Primary!.Node).ShouldBe([Cluster.Node("a"), Cluster.Node("b"), Cluster.Node("c")], ignoreOrder: true);
        all.ShouldAllBe(s => s!.Record.Term == 1 && s.Conditions.Any(c => c.Type == ConditionType.Apart && c.Status == "True"));
    }

    [Fact]
    public async Task One_manifest_gives_disks_on_the_same_nodes_that_grow_and_outlive_the_VM()
    {
        await using ImageServer images = new();
        await StartAsync("a", "b", "c", "d");
        await CreateAsync(Disks(images.UrlOf("typo.img"), "8Mi"));
        await VmAsync(s => s.Reason == "ImportFailed" && s.Message.Contains("404", StringComparison.Ordinal));

        string url = images.Add("os.img", [.. Enumerable.Repeat((byte)7, 1 << 20)]);
        await PatchAsync($"{{'spec': {{'disks': {Disks(url, "8Mi")}}}}}");
        await VmAsync(s => s.Record.Primary is not null);
        (await NodesAsync("vm-data")).ShouldBe(await NodesAsync("vm-root"));
        await GuestAsync("vm-root", "read -P 7 0 1M");
        await GuestAsync("vm-root", "write -f -P 8 0 1M");

        await PatchAsync($"{{'spec': {{'disks': {Disks(url + "?newer", "16Mi")}}}}}");
        await Cluster.StatusIsAsync("vm-root", "size", "16Mi");
        await Cluster.EventAsync("vm", "DiskNotApplied");

        await DeleteVmAsync();
        await CreateAsync(Disks(url, "8Mi"));
        await VmAsync(s => s.Record.Primary is not null);
        await GuestAsync("vm-root", "read -P 8 0 1M");

        static string Disks(string url, string size) =>
            $"[{{'name': 'root', 'size': '{size}', 'source': {{'url': '{url}'}}}}, {{'name': 'data', 'size': '5M'}}]";
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_VM_with_three_copies_boots_again_after_the_loss_of_two_nodes()
    {
        await Task.WhenAll(AddKillableNodeAsync("a"), AddKillableNodeAsync("b"), AddKillableNodeAsync("c"));
        await StartAsync();
        await CreateAsync("[{'name': 'root', 'size': '8Mi', 'replicas': 3}, {'name': 'data', 'size': '4Mi', 'replicas': 3}]");
        string uid = $"{(await Cluster.Server.SendAsync(HttpMethod.Get, $"{Vms}/vm")).Body["metadata"]!["uid"]}";
        string[] volumes = ["vm-root", "vm-data"];

        VmInstance? lost = null;
        for (int copies = 3; copies > 0; copies--)
        {
            VmInstance instance = (await VmAsync(s => s.Record.Primary is { } now && now.Node != lost?.Node)).Record.Primary!;
            await using FakeKeeper keeper = new(new(Cluster.Agents[instance.Node].SocketDirectory, uid, instance.Token));
            foreach (string volume in volumes)
            {
                await Cluster.StatusIsAsync(volume, "currentPrimary", instance.Node);
                await Cluster.StatusIsAsync(volume, "copiesInSync", $"{copies}");
                await Cluster.PhaseAsync(volume, copies > 1 ? "Protected" : "Degraded");
                await GuestAsync(volume, $"read -P {3 - copies} 0 1M");
                await GuestAsync(volume, $"write -P {4 - copies} 0 1M");
            }

            await VmAsync(s => s.Phase == (copies > 1 ? VmPhase.Protected : VmPhase.NotProtected));
            await Cluster.Agents[instance.Node].KillAsync();
            lost = instance;
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_disks_of_a_VM_get_and_lose_their_third_copy_on_the_same_node()
    {
        await StartAsync("a", "b", "c", "d", "e");
        await CreateAsync(Disks(2));
        await VmAsync(s => s.Record.Primary is not null);

        foreach (int replicas in new[] { 3, 2 })
        {
            await PatchAsync($"{{'spec': {{'disks': {Disks(replicas)}}}}}");
            await Cluster.StatusIsAsync("vm-root", "copiesInSync", $"{replicas}");
            await Cluster.StatusIsAsync("vm-data", "copiesInSync", $"{replicas}");
            (await NodesAsync("vm-data")).ShouldBe(await NodesAsync("vm-root"), ignoreOrder: true);
        }

        static string Disks(int count) =>
            $"[{{'name': 'root', 'size': '8Mi', 'replicas': {count}}}, {{'name': 'data', 'size': '4Mi', 'replicas': {count}}}]";
    }

    /// <summary>This cluster lacks the policy that refuses the deletion.</summary>
    [Fact]
    public async Task A_disk_is_neither_reverted_while_its_VM_runs_nor_deleted_while_that_exists()
    {
        Snapshots.ClusterSnapshots user = new(Cluster);
        await StartAsync("a", "b");
        await CreateAsync("[{'name': 'root', 'size': '8Mi'}]");
        await VmAsync(s => s.Record.Primary is not null);
        await user.TakeAsync("monday", "vm-root");
        await user.GuestAsync("vm-root", "write -P 7 0 1M");

        (await user.RevertAsync("monday")).Message.ShouldContain("in use by the VM vm");

        await user.DeleteAsync("monday");
        await PatchAsync("{'spec': {'running': false}}");
        await VmAsync(s => s.Phase == VmPhase.Stopped);
        DateTimeOffset created = (DateTimeOffset)(await PatchAsync("{}"))["metadata"]!["creationTimestamp"]!;
        await Eventually.TrueAsync(() => DateTimeOffset.UtcNow > created.AddSeconds(1), "the deletion will get a later timestamp");
        await user.DeleteVolumeAsync("vm-root");
        await user.VolumeSaysAsync("vm-root", "The deletion waits until the VM vm is deleted");
        await Cluster.EventAsync("vm-root", "DeletionWaits");
        await PatchAsync("{'spec': {'running': true}}");
        await VmAsync(s => s.Record.Primary is not null);
        await user.GuestAsync("vm-root", "read -P 7 0 1M");

        await DeleteVmAsync();
        await Eventually.TrueAsync(async () => !await Cluster.ExistsAsync("vm-root"), "the volume is gone");
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_copies_of_a_lost_volume_that_a_VM_names_are_not_deleted_as_orphans()
    {
        Snapshots.ClusterSnapshots user = new(Cluster);
        await HostNodesAsync("a", "b");
        await using (await HostOperatorAsync())
        {
            await ProtectedVolumeAsync();
        }

        string uid = $"{(await Cluster.VolumeAsync("v"))["metadata"]!["uid"]}";
        await user.PatchVolumeAsync("v", "{'metadata': {'finalizers': null}}");
        await user.DeleteVolumeAsync("v");
        await CreateAsync("[{'name': 'root', 'volume': 'v'}]");
        await StartAsync();
        await VmAsync(s => s.Reason == "VolumeMissing");
        await Eventually.TrueAsync(async () => await NodeAsync("orphans[*].uid") == uid, "the copy is listed");

        await Cluster.Admin.OutputAsync(
            "patch", "colonode", Cluster.Node("a"), "-n", Cluster.Namespace, "--type=merge",
            "-p", $"request: {{id: first, leader: '{await NodeAsync("leader")}', deleteOrphans: ['{uid}']}}");

        await Eventually.TrueAsync(async () => await NodeAsync("answer.id") == "first", "the request is answered");
        (await NodeAsync("answer.refusals[*].reason")).ShouldContain("until the VM vm is deleted");
        (await NodeAsync("orphans[*].uid")).ShouldBe(uid);

        async Task<string> NodeAsync(string field) => (await Cluster.Admin.RunAsync(
            "get", "colonode", Cluster.Node("a"), "-n", Cluster.Namespace, "-o", $"jsonpath={{.status.{field}}}")).Output.Trim();
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_disk_of_a_VM_is_restored_from_a_snapshot()
    {
        await StartAsync("a", "b");
        await ProtectedVolumeAsync();
        await GuestAsync("v", "write -P 7 0 1M");
        await new Snapshots.ClusterSnapshots(Cluster).TakeAsync("monday", "v");
        await GuestAsync("v", "write -P 8 0 1M");

        await CreateAsync("[{'name': 'root', 'size': '16Mi', 'source': {'snapshot': 'monday'}}]");

        await VmAsync(s => s.Record.Primary is not null);
        await GuestAsync("vm-root", "read -P 7 0 1M");
    }

    [Fact]
    public async Task A_VM_gets_neither_a_foreign_volume_nor_an_empty_one_in_place_of_its_disk()
    {
        await StartAsync("a", "b");
        await Cluster.CreateVolumeAsync("vm-root");
        await CreateAsync("[{'name': 'root', 'size': '60Ti'}]");
        await VmAsync(s => s.Reason == "VolumeNameTaken");
        ((string?)(await Cluster.VolumeAsync("vm-root"))["spec"]!["size"]).ShouldBe("16Mi");

        await DeleteVolumeAsync();
        await VmAsync(s => s.Message.Contains("two nodes are needed", StringComparison.Ordinal));
        await PatchAsync("{'spec': {'disks': [{'name': 'root', 'size': '8Mi'}]}}");
        await VmAsync(s => s.Record.Primary is not null);
        await PatchAsync("{'spec': {'running': false}}");
        await VmAsync(s => s.Phase == VmPhase.Stopped);
        JsonNode backup = await PatchAsync("{'spec': {'running': true}}");

        await DeleteVmAsync();
        await DeleteVolumeAsync();
        backup["metadata"]!["resourceVersion"] = null;
        (await Cluster.Server.SendAsync(HttpMethod.Post, Vms, backup)).IsSuccess.ShouldBeTrue();
        string advice = (await VmAsync(s => s.Reason == "VolumeMissing")).Message;
        (await Cluster.ExistsAsync("vm-root")).ShouldBeFalse();

        await Cluster.Admin.OutputAsync(advice.Split('`')[1].Split(' ')[1..]);
        await VmAsync(s => s.Record.Primary is not null);

        Task DeleteVolumeAsync() => Cluster.Admin.OutputAsync("delete", "replicatedvolume", "-n", Cluster.Namespace, "vm-root");
    }

    [Fact, Trait("Run", "rare")]
    public async Task Volumes_on_four_nodes_come_together_with_their_data_and_leave_excluded_and_cordoned_nodes_together()
    {
        await using ImageServer images = new() { StopsAt = 1 << 19 };
        await StartAsync("a", "b", "c", "d", "e");
        await Cluster.CreateVolumeAsync("large", $"size: 32Mi, {On("a", "b")}");
        await Cluster.CreateVolumeAsync("small", $"size: 8Mi, {On("c", "d")}");
        byte[] content = [.. Enumerable.Repeat((byte)7, 1 << 20)];
        await Cluster.CreateVolumeAsync("filling", $"size: 8Mi, {On("e", "d")}, source: {{url: '{images.Add("os.img", content)}'}}");
        string[] volumes = ["small", "large", "filling"];
        foreach (string volume in volumes[..2])
        {
            await Cluster.PhaseAsync(volume, "Protected");
            await GuestAsync(volume, "write -f -P 7 0 1M");
        }

        await Eventually.TrueAsync(() => !images.Offsets.IsEmpty, "the import has begun");
        images.StopsAt = int.MaxValue;
        await CreateAsync($"[{string.Join(',', volumes.Select(v => $"{{'name': '{v}', 'volume': '{v}'}}"))}], 'running': false");
        await TogetherAsync(Cluster.Node("c"), Cluster.Node("d"), Cluster.Node("e"));

        await Cluster.Admin.OutputAsync("label", "node", Cluster.Node("a"), "colo.dev/excluded=true");
        await TogetherAsync(Cluster.Node("a"));

        string[] drained = await NodesAsync("large");
        await Cluster.Admin.OutputAsync(["cordon", .. drained]);
        foreach (string volume in volumes)
        {
            await Eventually.TrueAsync(
                async () => await NodesAsync(volume) is [var primary, _] && !drained.Contains(primary, StringComparer.Ordinal),
                $"the primary of {volume} has left");
        }

        await TogetherAsync();

        string On(string primary, string secondary) =>
            $"placement: {{primaryNode: {Cluster.Node(primary)}, secondaryNode: {Cluster.Node(secondary)}}}";

        async Task TogetherAsync(params string[] left)
        {
            await Eventually.TrueAsync(
                async () => (await Task.WhenAll(volumes.Select(NodesAsync))).SelectMany(pair => pair).ToHashSet(StringComparer.Ordinal)
                    is { Count: 2 } nodes && !nodes.Overlaps(left),
                "the volumes share two nodes");
            foreach (string volume in volumes)
            {
                await Cluster.PhaseAsync(volume, "Protected");
                await GuestAsync(volume, "read -P 7 0 1M");
            }
        }
    }

    [Fact]
    public async Task A_disk_is_admitted_only_if_it_is_valid_and_keeps_its_volume()
    {
        foreach ((string fields, string reason) in new[]
        {
            ("'device': 'Sata'", "must each have a size"),
            ("'volume': 'v', 'source': {'pvc': 'p'}", "must each have a size"),
            ("'size': 20", "from 1Mi to 64Ti"),
            ("'size': '1Gi', 'source': {'pvc': 'p', 'volume': 'v'}", "at most one of"),
            ("'size': '1Gi', 'source': {'secretName': 's'}", "needs source.url"),
            ("'size': '1Gi', 'source': {'url': 'os.img'}", "spec.disks[0].source.url"),
        })
        {
            JsonNode invalid = Manifest($"[{{'name': 'root', {fields}}}]");
            $"{(await Cluster.Server.SendAsync(HttpMethod.Post, Vms, invalid)).Body["message"]}".ShouldContain(reason);
            Should.Throw<ManifestException>(() => VolumeManifest.Parse(invalid.ToJsonString())).Message.ShouldContain(reason);
        }
    }

    private async Task StartAsync(params string[] letters)
    {
        foreach (string letter in letters)
        {
            await Cluster.HostNodeAsync(Hosted.Agent, letter, "--source-allow", "127.0.0.1/32");
        }

        await HostOperatorAsync("--vm-image=colo-vm:1", "--vm-accelerator=tcg");
    }

    private async Task CreateAsync(string disks)
    {
        KubeAnswer answer = await Cluster.Server.SendAsync(HttpMethod.Post, Vms, Manifest(disks));
        answer.IsSuccess.ShouldBeTrue($"{answer.Body}");
    }

    private async Task<JsonNode> PatchAsync(string patch)
    {
        KubeAnswer answer = await Cluster.Server.SendAsync(HttpMethod.Patch, $"{Vms}/vm", Json(patch), MergePatch);
        answer.IsSuccess.ShouldBeTrue($"{answer.Body}");
        return answer.Body;
    }

    private Task DeleteVmAsync() => Eventually.TrueAsync(
        async () =>
        {
            await Cluster.Server.SendAsync(HttpMethod.Delete, $"/api/v1/namespaces/{Cluster.Namespace}/pods?gracePeriodSeconds=0");
            return (await Cluster.Server.SendAsync(HttpMethod.Delete, $"{Vms}/vm")).Code == HttpStatusCode.NotFound;
        },
        "the VM is gone");

    private async Task<VmStatus> VmAsync(Func<VmStatus, bool> holds)
    {
        VmStatus status = new();
        try
        {
            await Eventually.TrueAsync(
                async () => holds(status = VolumeDocument.FromJson<ProtectedVirtualMachine>(
                    $"{(await Cluster.Server.SendAsync(HttpMethod.Get, $"{Vms}/vm")).Body}").Status ?? status),
                "the VM has the expected status");
            return status;
        }
        finally
        {
            Say($"VM {status.Reason}: {status.Message}");
        }
    }

    private async Task<string[]> NodesAsync(string volume) =>
        [.. VolumeDocument.FromJson<ReplicatedVolume>($"{await Cluster.VolumeAsync(volume)}").Status!.Nodes()];

    private async Task GuestAsync(string volume, string command) =>
        (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", command, (await Cluster.StatusAsync(volume, "endpoint.uri"))!)).EnsureSuccess();

    private static JsonNode Manifest(string disks) => Json(
        "{'apiVersion': 'colo.dev/v1alpha1', 'kind': 'ProtectedVirtualMachine', 'metadata': {'name': 'vm'}, "
        + $"'spec': {{'memory': '1Gi', 'disks': {disks}}}}}");

    private static JsonNode Json(string text) => JsonNode.Parse(text.Replace('\'', '"'))!;
}
