using System.Text.Json.Nodes;
using Colo.Operator.Crd;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Crd.Tests;

/// <summary>
/// The status of a volume that is older than a rule must stay writable. Otherwise its guest hangs after the next loss of the secondary.
/// </summary>
public sealed class OlderVolumeTests
{
    private const string Volumes = "/apis/colo.dev/v1alpha1/namespaces/default/replicatedvolumes";

    [Fact]
    public async Task A_volume_that_breaks_a_younger_rule_still_gets_its_status_and_loses_its_finalizers()
    {
        await using KubeApiServer server = await KubeApiServer.StartAsync();
        using TempDirectory older = new();
        await File.WriteAllTextAsync(older.File("crd.yaml"), WithoutRules(CustomResource.Volume.ToJson()).ToJsonString());
        await CrdFixture.InstallAsync(server, older.File("crd.yaml"));
        string[] specs = [.. InvalidManifestTests.OnlyRules.Select(row => row.Data.Item1).Append("{'size': '1.5Gi'}")];
        for (int i = 0; i < specs.Length; i++)
        {
            JsonObject volume = Given.Volume(specs[i], $"disk-{i}");
            volume["metadata"]!["finalizers"] = new JsonArray("colo.dev/test");
            (await server.SendAsync(HttpMethod.Post, Volumes, volume)).IsSuccess.ShouldBeTrue(specs[i]);
        }

        await CrdFixture.InstallAsync(server, CrdFixture.File);
        await Eventually.TrueAsync(
            async () => !(await server.SendAsync(HttpMethod.Post, Volumes + "?dryRun=All", Given.Volume("{'size': '1000'}"))).IsSuccess,
            "the rules are in force");

        for (int i = 0; i < specs.Length; i++)
        {
            foreach ((string path, string patch) in ((string, string)[])
                [("/status", """{"status": {"currentPrimary": "node-a", "secondaryState": "InSync", "recordRevision": 1}}"""),
                    ("/status", """{"status": {"secondaryState": "Stale", "recordRevision": 2}}"""),
                    ("", """{"metadata": {"finalizers": null}}""")])
            {
                KubeAnswer written = await server.SendAsync(
                    HttpMethod.Patch, $"{Volumes}/disk-{i}{path}", JsonNode.Parse(patch), "application/merge-patch+json");
                written.IsSuccess.ShouldBeTrue($"{specs[i]}: {written.Body.ToJsonString()}");
            }
        }
    }

    private static JsonNode WithoutRules(JsonNode node)
    {
        (node as JsonObject)?.Remove("x-kubernetes-validations");
        IEnumerable<JsonNode?> inner = node as JsonArray ?? (node as JsonObject)?.Select(keyword => keyword.Value) ?? [];
        inner.OfType<JsonNode>().ToList().ForEach(child => WithoutRules(child));
        return node;
    }
}
