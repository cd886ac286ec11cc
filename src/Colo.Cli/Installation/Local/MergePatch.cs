using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;

namespace Colo.Cli.Installation.Local;

/// <summary>Applies a JSON merge patch (RFC 7386), as an API server does.</summary>
internal static class MergePatch
{
    public static T Apply<T>(T manifest, JsonObject patch) =>
        Merged(JsonSerializer.SerializeToNode(manifest, VolumeDocument.JsonOptions), patch).Deserialize<T>(VolumeDocument.JsonOptions)!;

    private static JsonObject Merged(JsonNode? target, JsonObject patch)
    {
        JsonObject merged = target?.DeepClone() as JsonObject ?? [];
        foreach ((string key, JsonNode? value) in patch)
        {
            if (value is null)
            {
                merged.Remove(key);
            }
            else
            {
                merged[key] = value is JsonObject inner ? Merged(merged[key], inner) : value.DeepClone();
            }
        }

        return merged;
    }
}
