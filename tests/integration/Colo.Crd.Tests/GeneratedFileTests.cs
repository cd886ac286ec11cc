using System.Text.Json.Nodes;
using Colo.Operator.Crd;
using Colo.Testing.Local;

namespace Colo.Crd.Tests;

public sealed class GeneratedFileTests
{
    private static readonly CustomResource[] Resources =
        [CustomResource.Volume, CustomResource.Vm, CustomResource.Snapshot, CustomResource.Standby];

    [Fact]
    public void The_committed_CRDs_are_up_to_date()
    {
        foreach (CustomResource resource in Resources)
        {
            ShouldBeCommitted($"crds/colo.dev_{resource.Plural}.yaml", resource.ToYaml());
        }
    }

    [Fact]
    public void The_committed_field_references_are_up_to_date()
    {
        ShouldBeCommitted("docs/api.md", FieldReference.ToMarkdown(CustomResource.Volume));
        ShouldBeCommitted("docs/api-vm.md", FieldReference.ToMarkdown(CustomResource.Vm));
        ShouldBeCommitted("docs/api-snapshot.md", FieldReference.ToMarkdown(CustomResource.Snapshot));
        ShouldBeCommitted("docs/api-standby.md", FieldReference.ToMarkdown(CustomResource.Standby));
    }

    [Fact]
    public void Every_field_has_a_description() =>
        Resources.SelectMany(resource => Undescribed(resource.Schema(), resource.ShortName))
            .ShouldBe(["rvol.metadata", "pvm.metadata", "rvsnap.metadata", "sby.metadata"]);

    [Fact]
    public void Everything_that_a_CEL_rule_reads_has_a_bound_so_that_its_cost_does_too() =>
        Resources.SelectMany(resource => Unbounded((JsonObject)resource.Schema()["properties"]!["spec"]!, "spec"))
            .ShouldBe(["spec.selector.matchLabels", "spec.selector.matchLabels{}", "spec.selector.matchExpressions"], "no rule reads them");

    private static void ShouldBeCommitted(string path, string text) =>
        File.ReadAllText(Path.Combine(Built.Repository, path)).ShouldBe(text, "run `make crds`");

    private static IEnumerable<string> Undescribed(JsonObject schema, string path)
    {
        foreach ((string name, JsonNode? field) in Properties(schema))
        {
            if (field!["description"] is null)
            {
                yield return $"{path}.{name}";
            }

            JsonObject inner = (JsonObject)(field["items"] ?? field);
            foreach (string below in Undescribed(inner, $"{path}.{name}").Where(p => !p.Contains(".metadata.", StringComparison.Ordinal)))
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
