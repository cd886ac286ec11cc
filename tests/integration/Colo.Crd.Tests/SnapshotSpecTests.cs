using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing.Kube;

namespace Colo.Crd.Tests;

public sealed class SnapshotSpecTests(CrdFixture crd) : IAsyncLifetime
{
    private const string Backup = "'backup': 'a/b/0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef'";

    private string snapshots = "";

    public async ValueTask InitializeAsync()
    {
        snapshots = $"/apis/colo.dev/v1alpha1/namespaces/{await crd.NewNamespaceAsync()}/{ReplicatedVolumeSnapshot.Plural}";
        await crd.Server.InstallCrdAsync();
    }

    [Theory]
    [InlineData("{'volume': 'v'}")]
    [InlineData("{'volume': 'v', 'group': 'g', 'groupSize': 32, 'backupTarget': 't', 'keepLocal': false}")]
    [InlineData($"{{'backupTarget': 't', {Backup}}}")]
    public async Task A_valid_spec_is_accepted_with_the_defaults_of_the_code(string spec)
    {
        KubeAnswer created = await CreateAsync(spec);

        created.IsSuccess.ShouldBeTrue($"{created.Body}");
        JsonNode? expected =
            JsonSerializer.SerializeToNode(Json(spec).Deserialize<SnapshotSpec>(VolumeDocument.JsonOptions), VolumeDocument.JsonOptions);
        JsonNode.DeepEquals(created.Body["spec"], expected).ShouldBeTrue($"{created.Body}");
    }

    [Theory]
    [InlineData("{}", "volume")]
    [InlineData("{'volume': 'other/v'}", "volume")]
    [InlineData($"{{'volume': 'v', 'backupTarget': 't', {Backup}}}", "volume")]
    [InlineData($"{{{Backup}}}", "backup")]
    [InlineData($"{{'group': 'g', 'backupTarget': 't', {Backup}}}", "group")]
    [InlineData("{'volume': 'v', 'groupSize': 2}", "groupSize")]
    [InlineData("{'volume': 'v', 'group': 'g', 'groupSize': 33}", "groupSize")]
    public async Task An_invalid_spec_is_refused_with_its_field(string spec, string field) =>
        (await CreateAsync(spec)).Causes.ShouldContain(cause => cause.StartsWith($"spec.{field}: ", StringComparison.Ordinal));

    [Fact]
    public async Task Only_the_target_and_keepLocal_can_be_changed()
    {
        await CreateAsync("{'volume': 'v', 'group': 'g'}");
        (await PatchAsync("{'backupTarget': 't', 'keepLocal': false}")).Causes.ShouldBeEmpty();
        (await PatchAsync("{'backupTarget': null}")).Causes.ShouldBeEmpty();

        foreach (string change in (string[])["{'volume': 'w'}", "{'group': 'h'}", "{'group': null}", "{'groupSize': 2}"])
        {
            (await PatchAsync(change)).Causes.ShouldHaveSingleItem(change).ShouldContain("cannot be changed");
        }
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private Task<KubeAnswer> CreateAsync(string spec) => crd.Server.SendAsync(
        HttpMethod.Post, snapshots,
        Json($"{{'apiVersion': 'colo.dev/v1alpha1', 'kind': 'ReplicatedVolumeSnapshot', 'metadata': {{'name': 's'}}, 'spec': {spec}}}"));

    private Task<KubeAnswer> PatchAsync(string spec) =>
        crd.Server.SendAsync(HttpMethod.Patch, snapshots + "/s", Json($"{{'spec': {spec}}}"), "application/merge-patch+json");

    private static JsonNode Json(string text) => JsonNode.Parse(text.Replace('\'', '"'))!;
}
