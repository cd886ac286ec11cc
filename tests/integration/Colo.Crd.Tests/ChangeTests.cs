using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing.Kube;

namespace Colo.Crd.Tests;

/// <summary>Tests the rules for updates of a volume.</summary>
public sealed class ChangeTests(CrdFixture crd)
{
    public static TheoryData<string, string, string> Forbidden => new()
    {
        { "{'size': '2Gi'}", "{'size': '1Gi'}", "size" },
        { "{'size': 8192}", "{'size': '4Ki'}", "size" },
        { "{'size': '1.5Gi'}", "{'size': '1.25Gi'}", "size" },
        { "{'size': '1Gi', 'storagePool': 'fast'}", "{'storagePool': 'slow'}", "storagePool" },
        { "{'size': '1Gi', 'mode': 'Colo'}", "{'mode': 'HighAvailability'}", "mode" },
    };

    [Theory]
    [MemberData(nameof(Forbidden))]
    public async Task CEL_and_VolumeRules_both_reject_it(string spec, string change, string path)
    {
        (string space, KubeAnswer old) = await NewVolumeAsync(spec, diskSize: Spec(spec).Size.ToString());
        KubeAnswer changed = await ChangeAsync(space, change);
        VolumeChangeRule rule = VolumeRules.Changes.Single(r => r.Path == path);
        changed.Causes.ShouldHaveSingleItem().ShouldSatisfyAllConditions(
            c => c.ShouldStartWith($"spec.{path}: Invalid value"), c => c.ShouldEndWith(": " + rule.Message));

        JsonObject wanted = Given.Volume(spec)["spec"]!.AsObject();
        foreach ((string field, JsonNode? value) in Given.Volume(change)["spec"]!.AsObject())
        {
            wanted[field] = value!.DeepClone();
        }

        VolumeRules.Changes.Where(r => !r.Holds(Spec(old), Spec(wanted.ToJsonString()))).ShouldBe([rule]);
    }

    [Fact]
    public async Task The_settings_of_a_volume_may_change_and_its_size_may_be_written_in_another_way()
    {
        (string space, KubeAnswer old) = await NewVolumeAsync("{'size': '1.5Gi'}", diskSize: "1536Mi");
        KubeAnswer changed = await ChangeAsync(
            space, "{'size': 1610612736, 'checkpoint': {'interval': '1m'}, 'placement': {'primaryNode': 'node-b'}}");
        changed.IsSuccess.ShouldBeTrue(changed.Body.ToJsonString());
        VolumeRules.Changes.ShouldAllBe(r => r.Holds(Spec(old), Spec(changed)));
    }

    [Fact]
    public async Task The_size_may_be_corrected_until_the_volume_is_placed()
    {
        (string space, _) = await NewVolumeAsync("{'size': '10Ti'}", diskSize: null);
        (await ChangeAsync(space, "{'size': '10Gi'}")).IsSuccess.ShouldBeTrue();
        (await crd.PatchAsync(space, "disk", """{"status": {"phase": "Pending", "currentPrimary": ""}}""", "/status")).IsSuccess
            .ShouldBeTrue();
        (await ChangeAsync(space, "{'size': '1Gi'}")).IsSuccess.ShouldBeTrue();

        // From here on an agent may be making the disk.
        (await crd.PatchAsync(space, "disk", """{"status": {"currentPrimary": "node-a"}}""", "/status")).IsSuccess.ShouldBeTrue();
        (await ChangeAsync(space, "{'size': '2Gi'}")).IsSuccess.ShouldBeFalse();
    }

    [Fact]
    public async Task A_size_that_was_raised_by_mistake_can_be_set_back_to_the_size_of_the_disk()
    {
        (string space, _) = await NewVolumeAsync("{'size': '20Gi'}", diskSize: "10Gi");
        (await ChangeAsync(space, "{'failover': {'policy': 'Manual'}}")).IsSuccess.ShouldBeTrue("other changes do not wait for that");
        (await ChangeAsync(space, "{'size': '15Gi'}")).IsSuccess.ShouldBeTrue();
        KubeAnswer corrected = await ChangeAsync(space, "{'size': '10240Mi'}");
        corrected.IsSuccess.ShouldBeTrue(corrected.Body.ToJsonString());
    }

    [Fact]
    public async Task A_size_can_be_raised_but_not_set_back_once_the_growth_has_begun()
    {
        (string space, _) = await NewVolumeAsync("{'size': '1Gi'}", diskSize: "1Gi");
        (await ChangeAsync(space, "{'size': '3Gi'}")).IsSuccess.ShouldBeTrue();
        (await crd.PatchAsync(space, "disk", """{"status": {"minSizeBytes": 2147483648}}""", "/status")).IsSuccess.ShouldBeTrue();

        (await ChangeAsync(space, "{'size': '1.5Gi'}")).IsSuccess.ShouldBeFalse();
        (await ChangeAsync(space, "{'size': '2Gi'}")).IsSuccess.ShouldBeTrue();
    }

    /// <param name="diskSize">Null: the operator has not seen the volume yet.</param>
    private async Task<(string Space, KubeAnswer Volume)> NewVolumeAsync(string spec, string? diskSize)
    {
        string space = await crd.NewNamespaceAsync();
        KubeAnswer created = await crd.CreateAsync(space, Given.Volume(spec));
        created.IsSuccess.ShouldBeTrue(created.Body.ToJsonString());
        if (diskSize is not null)
        {
            JsonObject status = new() { ["status"] = new JsonObject { ["currentPrimary"] = "node-a", ["size"] = diskSize } };
            (await crd.PatchAsync(space, "disk", status.ToJsonString(), "/status")).IsSuccess.ShouldBeTrue();
        }

        return (space, created);
    }

    private Task<KubeAnswer> ChangeAsync(string space, string spec) =>
        crd.PatchAsync(space, "disk", $"{{\"spec\": {spec.Replace('\'', '"')}}}");

    private static ReplicatedVolumeSpec Spec(KubeAnswer answer) =>
        answer.Body.Deserialize<ReplicatedVolume>(VolumeDocument.JsonOptions)!.Spec;

    private static ReplicatedVolumeSpec Spec(string json) =>
        JsonNode.Parse(json.Replace('\'', '"')).Deserialize<ReplicatedVolumeSpec>(VolumeDocument.JsonOptions)!;
}
