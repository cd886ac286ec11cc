using System.Net;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Operator.Tests.Snapshots;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Tenants;

/// <summary>
/// A volume of another namespace has the owner's name, and claims the owner's UID. No admission policy guards the status here, as in a
/// cluster that has turned them off.
/// </summary>
public sealed partial class ForeignDataTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    private const string Volumes = ReplicatedVolume.Plural;
    private const string Snapshots = ReplicatedVolumeSnapshot.Plural;

    private MortalOperator running = null!;
    private JsonNode owner = null!;
    private string snapshotId = "";

    protected override IReadOnlyList<string> Letters => [];

    private string Other => $"{Cluster.Namespace}-other";

    private string Uid => $"{owner["metadata"]!["uid"]}";

    private ClusterSnapshots Owner => new(Cluster);

    public override async ValueTask InitializeAsync()
    {
        await base.InitializeAsync();
        await Cluster.Server.CreateAsync("/api/v1/namespaces", Other);
        await HostNodesAsync("a", "b");
        await HostAsync();
        await ProtectedVolumeAsync();
        await Owner.GuestAsync("v", "write -f -P 7 0 1M");
        snapshotId = (await Owner.TakeAsync("monday", "v")).Id!;
        owner = await Cluster.VolumeAsync("v");
    }

    [Fact]
    public async Task A_forged_status_neither_reads_nor_deletes_the_data_of_a_living_volume()
    {
        await running.DisposeAsync();
        await ForgeAsync();
        await HostAsync();

        await ShouldGetNothingAsync(copySays: "does not exist");

        await Owner.GuestAsync("v", "read -P 7 0 1M");
        await Owner.LayersAsync("v", 1);
    }

    [Fact]
    public async Task A_forged_status_neither_reads_nor_deletes_the_copies_of_a_lost_volume_which_can_then_be_restored()
    {
        await running.DisposeAsync();
        await SendAsync(HttpMethod.Patch, Cluster.Namespace, $"{Volumes}/v", Json("{'metadata': {'finalizers': null}}"));
        await SendAsync(HttpMethod.Delete, Cluster.Namespace, $"{Volumes}/v");
        await ForgeAsync();
        await HostAsync();

        await ShouldGetNothingAsync(copySays: "other names");

        await CreateAsync(Cluster.Namespace, Volumes, "v", "{'size': '16Mi'}", $"'{VolumeIdentity.Annotation}': '{Uid}'");
        await Cluster.PhaseAsync("v", "Protected");
        await Owner.GuestAsync("v", "read -P 7 0 1M");
        await Owner.ProtectedAsync("monday");
    }

    [Fact]
    public async Task A_node_that_reports_a_foreign_UID_gives_no_volume_that_data()
    {
        AgentUnderTest liar = await Cluster.HostNodeAsync(Hosted.Agent, "x");
        await Eventually.TrueAsync(() => AgentUnderTest.AnswersAsync(liar.Client), "the third agent answers");
        await running.DisposeAsync();

        // An agent creates a replica only for a record that names it.
        await ForgeAsync(secondary: liar.Node);
        PrepareRequest foreign = new()
        {
            Volume = new() { Uid = Uid, Term = 1 },
            Namespace = Other,
            Name = "v",
            Role = Role.Secondary,
            SizeBytes = 16 << 20,
            Arbiter = new() { Kubernetes = true },
            Peer = new() { Node = Cluster.Node("a"), ReplicationAddress = "127.0.0.1:1" },
        };
        await liar.Client.PrepareAsync(foreign, cancellationToken: TestContext.Current.CancellationToken);
        await SendAsync(HttpMethod.Patch, Other, $"{Volumes}/v", Json("{'metadata': {'finalizers': null}}"));
        await SendAsync(HttpMethod.Delete, Other, $"{Volumes}/v");
        await CreateAsync(Other, Volumes, "v", "{'size': '16Mi'}", $"'{VolumeIdentity.Annotation}': '{Uid}'");
        await HostAsync();

        JsonNode status = await StatusAsync($"{Volumes}/v", s => s["adoptedUid"] is not null || Says(s, "other names"));

        status["adoptedUid"].ShouldBeNull();
        await Cluster.AnnotateAsync("v", $"colo.dev/switchover={owner["status"]!["currentSecondary"]}");
        await Cluster.StatusIsAsync("v", "currentPrimary", $"{owner["status"]!["currentSecondary"]}");
        await Cluster.PhaseAsync("v", "Protected");
        await Owner.GuestAsync("v", "read -P 7 0 1M");
    }

    /// <summary>Both an object that stands for the owner's snapshot and a clone stay empty, and all can be deleted.</summary>
    private async Task ShouldGetNothingAsync(string copySays)
    {
        await CreateAsync(Other, Snapshots, "s", "{'volume': 'v'}", $"'{ReplicatedVolumeSnapshot.IdAnnotation}': '{snapshotId}'");
        await CreateAsync(Other, Volumes, "copy", "{'size': '16Mi', 'source': {'volume': 'v'}}");

        JsonNode snapshot = await StatusAsync($"{Snapshots}/s", s => $"{s["phase"]}" is "Ready" or "Unavailable");
        JsonNode copy = await StatusAsync($"{Volumes}/copy", s => $"{s["recordFill"]?["state"]}" is "Complete" || Says(s, copySays));
        $"{snapshot["phase"]}".ShouldBe("Unavailable");
        $"{copy["recordFill"]?["state"]}".ShouldNotBe("Complete");

        foreach (string path in (string[])[$"{Snapshots}/s", $"{Volumes}/copy", $"{Volumes}/v"])
        {
            await SendAsync(HttpMethod.Delete, Other, path);
        }

        foreach (string path in (string[])[$"{Volumes}/copy", $"{Volumes}/v", $"{Snapshots}/s"])
        {
            await Eventually.TrueAsync(
                async () => (await Cluster.Server.SendAsync(HttpMethod.Get, PathOf(Other, path))).Code == HttpStatusCode.NotFound,
                $"{path} is gone");
        }
    }

    /// <summary>Copies the owner's finalizers and status to a volume of the other namespace.</summary>
    private async Task ForgeAsync(string? secondary = null)
    {
        await CreateAsync(Other, Volumes, "v", "{'size': '16Mi'}");
        JsonNode status = owner["status"]!.DeepClone();
        status["adoptedUid"] = Uid;
        status["currentSecondary"] = secondary ?? $"{status["currentSecondary"]}";
        await SendAsync(HttpMethod.Patch, Other, $"{Volumes}/v/status", new JsonObject { ["status"] = status });
        JsonNode finalizers = owner["metadata"]!["finalizers"]!;
        await SendAsync(HttpMethod.Patch, Other, $"{Volumes}/v", Json($"{{'metadata': {{'finalizers': {finalizers}}}}}"));
    }

    private async Task HostAsync() => running = await HostOperatorAsync($"--watch-namespaces={Cluster.Namespace},{Other}");

    private async Task<JsonNode> StatusAsync(string path, Func<JsonNode, bool> holds)
    {
        JsonNode? status = null;
        await Eventually.TrueAsync(
            async () => (status = (await SendAsync(HttpMethod.Get, Other, path))["status"]) is not null && holds(status),
            $"{path} has the expected status");
        return status!;
    }

    private Task<JsonNode> CreateAsync(string space, string plural, string name, string spec, string annotation = "") => SendAsync(
        HttpMethod.Post, space, plural, Json($$"""
            {'apiVersion': 'colo.dev/v1alpha1', 'kind': '{{(plural == Volumes ? "ReplicatedVolume" : "ReplicatedVolumeSnapshot")}}',
             'metadata': {'name': '{{name}}', 'annotations': { {{annotation}} } }, 'spec': {{spec}} }
            """));

    private async Task<JsonNode> SendAsync(HttpMethod method, string space, string path, JsonNode? body = null)
    {
        KubeAnswer answer = await Cluster.Server.SendAsync(
            method, PathOf(space, path), body, method == HttpMethod.Patch ? "application/merge-patch+json" : "application/json");
        answer.IsSuccess.ShouldBeTrue($"{answer.Body}");
        return answer.Body;
    }

    private static bool Says(JsonNode status, string text) => $"{status["message"]}".Contains(text, StringComparison.Ordinal);

    private static string PathOf(string space, string path) => $"/apis/colo.dev/v1alpha1/namespaces/{space}/{path}";

    private static JsonNode Json(string text) => JsonNode.Parse(text.Replace('\'', '"'))!;
}
