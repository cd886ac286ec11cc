using System.Text.Json.Nodes;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using static Colo.Operator.Tests.Provisioning.StorageCluster;

namespace Colo.Operator.Tests.Provisioning;

// Claims and volumes that are filled from a source.
public sealed partial class ProvisionerTests
{
    private const string Block = """ "volumeMode": "Block" """;
    private const string NoSnapshots = """ "parameters": {"snapshots.maxCount": "0"} """;

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    public async Task A_claim_is_bound_when_its_image_is_copied_and_its_Events_explain_each_obstacle()
    {
        const string images = "/apis/colo.dev/v1alpha1/namespaces/default/imagesources";
        await using ImageServer server = new();
        byte[] content = ImageServer.Content(3 << 20);
        await CreateClaimAsync(
            claim: $$"""{{Block}}, "dataSourceRef": {"apiGroup": "colo.dev", "kind": "ImageSource", "name": "{{name}}"}""");
        await EventAsync(name, $"The ImageSource default/{name} does not exist");

        await cluster.CreateAsync(
            images,
            $$"""
            {"apiVersion": "colo.dev/v1alpha1", "kind": "ImageSource", "metadata": {"name": "{{name}}"},
             "spec": {"url": "{{server.UrlOf("image")}}", "checksum": "{{ImageServer.ChecksumOf([])}}"} }
            """);
        await EventAsync(name, "The image does not exist (HTTP 404)");
        server.Add("image", content);
        await EventAsync(name, "The checksum is wrong");
        (await cluster.Colo.ConditionAsync(volume, "Ready", "reason")).ShouldBe("FillFailed");
        (await cluster.FindAsync(PersistentVolume)).ShouldBeNull();

        await cluster.PatchAsync($"{images}/{name}", $$"""{"spec": {"checksum": "{{ImageServer.ChecksumOf(content)}}"} }""");
        await BoundAsync();
        await ShouldStartWithAsync(volume, content);
        (await Should.ThrowAsync<InvalidOperationException>(cluster.PatchAsync(Volume, """{"spec": {"source": {"checksum": null} } }""")))
            .Message.ShouldContain("cannot be changed after the volume was filled");
    }

    [Theory]
    [InlineData("a")]
    [InlineData("b")]
    public async Task Without_snapshots_a_clone_waits_while_its_source_is_in_use_and_gets_its_last_write(string letter)
    {
        await CreateClaimAsync($"{Late}, {NoSnapshots}", Block);
        await SelectNodeAsync(cluster.Colo.Node("a"));
        await BoundAsync();
        (byte[] content, string clone) = (ImageServer.Content(3 << 20), name + "-clone");
        string cloned;
        await using (NbdClientDevice guest = await ConnectAsync(volume))
        {
            string source = $$"""{{Block}}, "dataSource": {"kind": "PersistentVolumeClaim", "name": "{{name}}"}""";
            cloned = "pvc-" + (await cluster.CreateAsync(Claims, ClaimJson(clone, "32Mi", source)))["metadata"]!["uid"];
            await cluster.PatchAsync(
                $"{Claims}/{clone}",
                $$"""{"metadata": {"annotations": {"volume.kubernetes.io/selected-node": "{{cluster.Colo.Node(letter)}}"} } }""");
            await EventAsync(clone, "it is in use. Stop the pod or guest");
            (await guest.WriteAsync(0, content)).ShouldBe(BlockStatus.Ok);
        }

        await PhaseAsync($"{Claims}/{clone}", "Bound");
        await ShouldStartWithAsync(cloned, content);
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_volume_of_a_deleted_claim_stays_until_its_clone_is_filled()
    {
        await CreateClaimAsync(NoSnapshots, Block);
        await BoundAsync();
        (byte[] content, string clone) = (ImageServer.Content(1 << 20), name + "-clone");
        string cloned;
        await using (NbdClientDevice guest = await ConnectAsync(volume))
        {
            (await guest.WriteAsync(0, content)).ShouldBe(BlockStatus.Ok);
            string source = $$"""{{Block}}, "dataSource": {"kind": "PersistentVolumeClaim", "name": "{{name}}"}""";
            cloned = "pvc-" + (await cluster.CreateAsync(Claims, ClaimJson(clone, "16Mi", source)))["metadata"]!["uid"];
            await EventAsync(clone, "it is in use. Stop the pod or guest");
            await cluster.DeleteAsync(Claim);
            await DeletionShouldWaitForAsync($"{Namespace}/{cloned}");
        }

        await PhaseAsync($"{Claims}/{clone}", "Bound");
        await ShouldStartWithAsync(cloned, content);
        await NothingIsLeftAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_volume_is_filled_from_a_claim_that_is_deleted_meanwhile()
    {
        await CreateClaimAsync(claim: Block);
        await BoundAsync();
        string copy;
        await using (await ConnectAsync(volume))
        {
            copy = await CreateTenantVolumeAsync(name, "16Mi", "pvc", name);
            await Eventually.TrueAsync(
                async () => (string?)(await cluster.GetAsync(copy))["status"]?["recordFill"]?["sourceUid"] is { Length: > 0 },
                "the source is recorded");
            await cluster.DeleteAsync(Claim);
            await DeletionShouldWaitForAsync($"default/{name}");
        }

        await Eventually.TrueAsync(
            async () => (string?)(await cluster.GetAsync(copy))["status"]?["recordFill"]?["state"] == "Complete", "the volume is filled");
        await NothingIsLeftAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_volume_that_cannot_copy_its_source_does_not_delay_the_deletion()
    {
        await CreateClaimAsync(claim: Block, size: "32Mi");
        await BoundAsync();
        string foreign = await CreateTenantVolumeAsync(name + "-foreign", "32Mi", "volume", volume);
        await EventAsync(name + "-foreign", $"The source volume default/{volume} does not exist");
        string small = await CreateTenantVolumeAsync(name + "-small", "16Mi", "pvc", name);
        await EventAsync(name + "-small", "The source needs at least 32Mi");

        await cluster.DeleteAsync(Claim);
        await NothingIsLeftAsync();
        await cluster.DeleteAsync(foreign);
        await cluster.DeleteAsync(small);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_guest_of_the_source_ends_a_running_copy_and_the_next_one_sees_another_version()
    {
        await CreateClaimAsync(claim: Block, size: "32Mi");
        await BoundAsync();

        // This volume never completes, so the test can read the source in place of its agent.
        await cluster.Colo.CreateVolumeAsync(name, $"size: 16Mi, source: {{volume: {volume}}}");
        await EventAsync(name, "The source needs at least 32Mi");
        string uri = await CopyUriAsync();
        await using NbdClientDevice copy = await NbdClient.ConnectAsync(uri, Token);
        (await copy.ReadAsync(0, new byte[512])).ShouldBe(BlockStatus.Ok);
        (await copy.WriteAsync(0, new byte[512])).ShouldBe(BlockStatus.NotPermitted);

        await (await ConnectAsync(volume)).DisposeAsync();

        await Eventually.TrueAsync(async () => await copy.ReadAsync(0, new byte[512]) != BlockStatus.Ok, "the copy is cut off");
        await Eventually.TrueAsync(
            async () =>
            {
                try
                {
                    await using NbdClientDevice next = await NbdClient.ConnectAsync(uri, Token);
                    next.Export.Description.ShouldNotBe(copy.Export.Description);
                    return true;
                }
                catch (NbdClientException)
                {
                    return false;
                }
            },
            "the source is idle again");
        await cluster.DeleteAsync($"{VolumesPath}/{name}");
    }

    [Fact]
    public async Task Nothing_is_copied_from_the_volume_of_another_namespace()
    {
        await CreateClaimAsync();
        await BoundAsync();
        string own = $"/api/v1/namespaces/{Namespace}/persistentvolumeclaims";
        string source = $$""" "dataSource": {"kind": "PersistentVolumeClaim", "name": "{{name}}"} """;

        await cluster.CreateAsync(own, ClaimJson(name + "-thief", "16Mi", source));
        await cluster.Colo.CreateVolumeAsync(name, $"size: 16Mi, source: {{pvc: {name}}}");
        await EventAsync(name + "-thief", $"The source claim {Namespace}/{name} does not exist");
        await EventAsync(name, $"The source claim {Namespace}/{name} does not exist");

        // This claim names the victim's PersistentVolume, which is not bound to it.
        await cluster.CreateAsync(own, ClaimJson(name, "16Mi", $$""" "volumeName": "{{volume}}" """));
        await EventAsync(name + "-thief", "is not bound");
        await EventAsync(name, $"The source claim {Namespace}/{name} is not bound");

        // The agent of a volume that waits for its fill asks for another source than its record names.
        (await Should.ThrowAsync<NbdClientException>(NbdClient.ConnectAsync(await CopyUriAsync(), Token))).Message
            .ShouldContain("is being filled from it");

        await cluster.CreateAsync(Claims, ClaimJson(name + "-raw", "16Mi", $"{Block}, {source}"));
        await EventAsync(name + "-raw", "has ext4, and this claim has volumeMode Block");
        foreach (string path in new[] { $"{own}/{name}", $"{own}/{name}-thief", $"{Claims}/{name}-raw", $"{VolumesPath}/{name}" })
        {
            await cluster.DeleteAsync(path);
        }
    }

    /// <summary>Creates a volume in the namespace of the claims, and returns its path.</summary>
    private async Task<string> CreateTenantVolumeAsync(string volumeName, string size, string sourceField, string source)
    {
        const string volumes = "/apis/colo.dev/v1alpha1/namespaces/default/replicatedvolumes";
        await cluster.CreateAsync(
            volumes,
            $$"""
            {"apiVersion": "colo.dev/v1alpha1", "kind": "ReplicatedVolume", "metadata": {"name": "{{volumeName}}"},
             "spec": {"size": "{{size}}", "source": {"{{sourceField}}": "{{source}}"} } }
            """);
        return $"{volumes}/{volumeName}";
    }

    private Task DeletionShouldWaitForAsync(string copy) => Eventually.TrueAsync(
        async () => (await ReadVolumeAsync()).Status!.Message.Contains($"until it is copied to {copy}", StringComparison.Ordinal),
        "the deletion waits for the copy");

    /// <summary>The URI at which the agent of the volume with this test's name would read the claim's volume.</summary>
    private async Task<string> CopyUriAsync()
    {
        ReplicatedVolume source = await ReadVolumeAsync();
        JsonNode copy = await cluster.Colo.VolumeAsync(name);
        return $"nbd://{cluster.Colo.Agents[source.Status!.CurrentPrimary].ReplicationAddress}/copy/"
            + $"{source.Metadata.Namespace}/{source.Metadata.Name}/{source.Metadata.Uid}/"
            + $"{copy["status"]!["currentPrimary"]}/{Namespace}/{name}/{copy["metadata"]!["uid"]}";
    }

    private async Task<NbdClientDevice> ConnectAsync(string volumeName) =>
        await NbdClient.ConnectAsync((await cluster.Colo.StatusAsync(volumeName, "endpoint.uri"))!, Token);

    private async Task ShouldStartWithAsync(string volumeName, byte[] expected)
    {
        await using NbdClientDevice guest = await ConnectAsync(volumeName);
        byte[] found = new byte[expected.Length];
        (await guest.ReadAsync(0, found)).ShouldBe(BlockStatus.Ok);
        found.AsSpan().CommonPrefixLength(expected).ShouldBe(expected.Length);
    }
}
