using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using static Colo.Operator.Tests.Provisioning.StorageCluster;

namespace Colo.Operator.Tests.Provisioning;

public sealed partial class ProvisionerTests
{
    [Fact]
    public async Task Without_admission_policies_a_deleted_volume_keeps_its_data_while_its_claim_is_bound()
    {
        await CreateWrittenClaimAsync();

        await cluster.DeleteAsync(Volume);

        await cluster.Colo.EventAsync(volume, "DeletionWaits");
        await GuestAsync("read -P 7 0 1M");
        await cluster.DeleteAsync(Claim);
        await NothingIsLeftAsync();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_restored_PersistentVolume_that_names_the_former_UID_of_its_claim_deletes_no_data(bool isOfOlderRelease)
    {
        await CreateWrittenClaimAsync();
        await cluster.StopOperatorAsync();
        JsonNode[] backup = [await LoseAsync(Volume), await LoseAsync(Claim), await LoseAsync(PersistentVolume)];
        if (isOfOlderRelease)
        {
            backup[0]["metadata"]!["annotations"] = new JsonObject { ["colo.dev/claim"] = $"default/{name}" };
            backup[0]["metadata"]!["finalizers"] = null;
        }

        await cluster.CreateAsync(VolumesPath, backup[0].ToJsonString());
        JsonNode claim = await cluster.CreateAsync(Claims, backup[1].ToJsonString());
        await cluster.CreateAsync(PersistentVolumesPath, backup[2].ToJsonString());
        await RunOperatorAsync();

        await EventAsync(volume, "kubectl colo adopt");
        await cluster.Colo.PhaseAsync(volume, "Protected");
        await cluster.PatchAsync(PersistentVolume, $$"""{"spec": {"claimRef": {"uid": "{{claim["metadata"]!["uid"]}}"} } }""");
        await IsNotedAsBoundAsync();
        await GuestAsync("read -P 7 0 1M");
        await cluster.DeleteAsync(Claim);
        await NothingIsLeftAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_PersistentVolume_waits_for_the_restore_of_its_volume_and_is_retained_if_its_claim_has_a_former_owner()
    {
        await CreateWrittenClaimAsync();
        await cluster.StopOperatorAsync();
        JsonNode[] backup = [await LoseAsync(Volume), await LoseAsync(Claim), await LoseAsync(PersistentVolume)];
        backup[1]["metadata"]!["ownerReferences"] = JsonNode.Parse("""[{"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "old"}]""");
        JsonNode claim = await cluster.CreateAsync(Claims, backup[1].ToJsonString());
        await cluster.CreateAsync(PersistentVolumesPath, backup[2].ToJsonString());
        await RunOperatorAsync();
        await EventAsync(volume, "kubectl colo adopt");

        await cluster.CreateAsync(VolumesPath, backup[0].ToJsonString());
        await cluster.PatchAsync(PersistentVolume, $$"""{"spec": {"claimRef": {"uid": "{{claim["metadata"]!["uid"]}}"} } }""");
        await IsNotedAsBoundAsync();

        ((string?)(await cluster.GetAsync(PersistentVolume))["spec"]!["persistentVolumeReclaimPolicy"]).ShouldBe("Retain");
        await cluster.Colo.PhaseAsync(volume, "Protected");
        await GuestAsync("read -P 7 0 1M");
    }

    private async Task CreateWrittenClaimAsync()
    {
        await CreateClaimAsync();
        await BoundAsync();
        await IsNotedAsBoundAsync();
        await GuestAsync("write -f -P 7 0 1M");
    }

    private async Task IsNotedAsBoundAsync()
    {
        string uid = (string)(await cluster.GetAsync(PersistentVolume))["metadata"]!["uid"]!;
        await Eventually.TrueAsync(
            async () => (await ReadVolumeAsync()).Metadata.Annotations is { } annotations
                && annotations.ContainsKey(VolumeIdentity.Annotation) && annotations.GetValueOrDefault("colo.dev/bound-through") == uid,
            "the operator has seen the PersistentVolume bound");
    }

    /// <summary>Removes an object without its clean-up, and returns its backup.</summary>
    private async Task<JsonNode> LoseAsync(string path)
    {
        JsonNode backup = await cluster.GetAsync(path);
        backup["metadata"]!["resourceVersion"] = null;
        await cluster.DeleteAsync(path);
        await cluster.Colo.Server.SendAsync(
            HttpMethod.Patch, path, JsonNode.Parse("""{"metadata": {"finalizers": null}}"""), "application/merge-patch+json");
        await cluster.GoneAsync(path);
        return backup;
    }

    private async Task GuestAsync(string command) =>
        (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", command, (await ReadVolumeAsync()).Status!.Endpoint!.Uri!)).EnsureSuccess();
}
