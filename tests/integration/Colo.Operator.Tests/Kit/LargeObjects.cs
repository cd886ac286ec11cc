using System.Text.Json.Nodes;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Kit;

/// <summary>Creates the largest objects that the API server accepts from a tenant.</summary>
internal sealed class LargeObjects(KubeApiServer server, string tenant)
{
    /// <summary>Kubernetes does not limit the name of an owner.</summary>
    public static JsonObject Large() => new()
    {
        ["ownerReferences"] = new JsonArray(
            new JsonObject { ["apiVersion"] = "v1", ["kind"] = "Owner", ["uid"] = "1", ["name"] = new string('x', 1_400_000) }),
    };

    /// <summary>Just below 64 KiB, and over ten times as large when parsed.</summary>
    public static JsonObject Dense() =>
        new() { ["labels"] = new JsonObject(Enumerable.Range(0, 5000).Select(i => KeyValuePair.Create($"a{i}", (JsonNode?)""))) };

    /// <summary>Creates PREFIX-000 through the API server, and further objects as its copies.</summary>
    /// <param name="fields">The members besides the metadata, with single quotes.</param>
    public async Task CreateAsync(Kind kind, string fields, string prefix, int count = 1, JsonObject? metadata = null)
    {
        JsonNode document = JsonNode.Parse($"{{{fields.Replace('\'', '"')}}}")!;
        metadata ??= [];
        (document["apiVersion"], document["kind"], document["metadata"]) = (kind.ApiVersion, kind.Name, metadata);
        metadata["name"] = $"{prefix}-000";
        if (kind.Label is var (key, value))
        {
            (metadata["labels"] ??= new JsonObject())[key] = value;
        }

        KubeAnswer answer = await server.SendAsync(HttpMethod.Post, PathOf(kind), document);
        answer.IsSuccess.ShouldBeTrue($"{answer.Body["message"]}");
        await server.CopyAsync(kind.Plural, answer.Body["metadata"]!, Enumerable.Range(1, count - 1).Select(i => $"{prefix}-{i:000}"));
    }

    public string PathOf(Kind kind) =>
        $"/{(kind.ApiVersion == "v1" ? "api" : "apis")}/{kind.ApiVersion}/namespaces/{tenant}/{kind.Plural}";

    /// <param name="Label">The label by which the operator selects the objects.</param>
    public sealed record Kind(string ApiVersion, string Name, (string Key, string Value)? Label = null)
    {
        public string Plural => $"{Name.ToLowerInvariant()}s";
    }
}
