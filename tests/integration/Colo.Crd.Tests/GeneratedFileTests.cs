using System.Text.Json.Nodes;
using Colo.Operator.Crd;
using Colo.Testing.Local;

namespace Colo.Crd.Tests;

public sealed class GeneratedFileTests
{
    [Fact]
    public void The_committed_CRD_is_up_to_date() =>
        File.ReadAllText(CrdFixture.File).ShouldBe(ReplicatedVolumeCrd.ToYaml(), "run `make crds`");

    [Fact]
    public void The_committed_field_reference_is_up_to_date() =>
        File.ReadAllText(Path.Combine(Built.Repository, "docs", "api.md")).ShouldBe(FieldReference.ToMarkdown(), "run `make crds`");

    [Fact]
    public void Every_field_has_a_description()
    {
        JsonObject schema = (JsonObject)ReplicatedVolumeCrd.ToJson()["spec"]!["versions"]![0]!["schema"]!["openAPIV3Schema"]!;
        Undescribed(schema, "").ShouldBe([".metadata"]);
    }

    [Fact]
    public void Everything_that_a_CEL_rule_reads_has_a_bound_so_that_its_cost_does_too()
    {
        JsonNode spec = ReplicatedVolumeCrd.ToJson()["spec"]!["versions"]![0]!["schema"]!["openAPIV3Schema"]!["properties"]!["spec"]!;
        Unbounded((JsonObject)spec, "spec").ShouldBeEmpty();
    }

    private static IEnumerable<string> Undescribed(JsonObject schema, string path)
    {
        foreach ((string name, JsonNode? field) in Properties(schema))
        {
            if (field!["description"] is null)
            {
                yield return $"{path}.{name}";
            }

            JsonObject inner = (JsonObject)(field["items"] ?? field);
            foreach (string below in Undescribed(inner, $"{path}.{name}").Where(p => !p.StartsWith(".metadata.", StringComparison.Ordinal)))
            {
                yield return below;
            }
        }
    }

    private static IEnumerable<string> Unbounded(JsonObject schema, string path) => (string?)schema["type"] switch
    {
        "object" when schema["additionalProperties"] is JsonObject value =>
            (schema["maxProperties"] is null ? [path] : (string[])[]).Concat(Unbounded(value, path + "{}")),
        "object" => Properties(schema).SelectMany(p => Unbounded((JsonObject)p.Value!, $"{path}.{p.Key}")),
        "array" => schema["maxItems"] is null ? [path] : [],
        "string" => schema["maxLength"] is null && schema["enum"] is null ? [path] : [],
        _ => [],
    };

    private static JsonObject Properties(JsonObject schema) => schema["properties"] as JsonObject ?? [];
}
