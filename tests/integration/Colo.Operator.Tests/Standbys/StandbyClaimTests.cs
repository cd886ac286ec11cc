using System.Text.Json.Nodes;
using Colo.Contracts;

namespace Colo.Operator.Tests.Standbys;

public sealed class StandbyClaimTests : TwoSiteTest
{
    protected override bool BindsClaims => true;

    [Fact, Trait("Run", "rare")]
    public async Task A_group_of_claims_grows_moves_to_the_standby_under_its_names_and_returns_without_a_loss()
    {
        await CreateClassAsync(First, "fast");
        string[] volumes = [await CreateClaimAsync("db"), await CreateClaimAsync("wal")];
        await Task.WhenAll(volumes.Select(volume => First.Snapshots.GuestAsync(volume, "write -P 1 0 1M")));
        await First.BackUpAsync(volumes, vm: null);
        await Second.FollowAsync("'namespaces': ['default'], 'storageClasses': {'fast': 'slow'},");
        await Second.StatusAsync(status => status.Conditions[0].Reason == "ClassMissing");
        await CreateClassAsync(Second, "slow");
        await Second.CaughtUpAsync(workloads: 2);

        await First.Snapshots.PatchVolumeAsync(volumes[0], "{'spec': {'size': '32Mi'}}");
        await First.Cluster.StatusIsAsync(volumes[0], "size", "32Mi");
        await First.Snapshots.GuestAsync(volumes[0], "write -P 2 20M 1M");
        await First.FollowAsync();
        await First.DoAsync("demote");
        await Second.DoAsync("promote");

        JsonNode claim = await BoundAsync(Second, "db");
        ($"{claim["spec"]!["storageClassName"]}", $"{claim["metadata"]!["labels"]!["app"]}").ShouldBe(("slow", "shop"));
        await Second.Snapshots.GuestAsync($"{claim["spec"]!["volumeName"]}", "read -P 1 0 1M", "read -P 2 20M 1M");
        await Second.Snapshots.GuestAsync(
            $"{(await BoundAsync(Second, "wal"))["spec"]!["volumeName"]}", "read -P 1 0 1M", "write -P 3 0 4k");

        await Second.DoAsync("demote");
        await First.DoAsync("promote");
        await First.Snapshots.GuestAsync(volumes[1], "read -P 3 0 4k", "read -P 1 4k 4k");
        (await First.StatusAsync(status => status.Conditions[0].Status == "True"))
            .Workloads.ShouldAllBe(one => one.Phase == WorkloadPhase.Active);
    }

    private static Task<JsonNode> CreateClassAsync(Site site, string name) => site.SendAsync(
        HttpMethod.Post, "/apis/storage.k8s.io/v1/storageclasses", $"{{'metadata': {{'name': '{name}'}}, 'provisioner': 'csi.colo.dev'}}");

    private static Task<JsonNode> BoundAsync(Site site, string name) =>
        site.UntilAsync<JsonNode>($"{Site.Claims}/{name}", claim => (string?)claim["status"]?["phase"] == "Bound");

    private async Task<string> CreateClaimAsync(string name)
    {
        await First.SendAsync(
            HttpMethod.Post,
            Site.Claims,
            $"{{'metadata': {{'name': '{name}', 'labels': {{'app': 'shop'}}}}, 'spec': {{'storageClassName': 'fast', "
            + "'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '16Mi'}}}}");
        return $"{(await BoundAsync(First, name))["spec"]!["volumeName"]}";
    }
}
