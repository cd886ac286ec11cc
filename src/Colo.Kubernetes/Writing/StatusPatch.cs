using System.Globalization;
using System.Text.Json.Nodes;

namespace Colo.Kubernetes;

internal static class StatusPatch
{
    public const string ObservedGeneration = "observedGeneration";
    private const string Conditions = "conditions";
    private const string LastTransitionTime = "lastTransitionTime";

    /// <summary>The patch is empty if nothing differs. Otherwise observedGeneration is its last field.</summary>
    public static JsonObject Make(
        JsonObject seen, JsonObject desired, long generation, IReadOnlySet<string> foreign, DateTimeOffset now)
    {
        seen = WithStoredTimes(seen);
        JsonObject target = desired.DeepClone().AsObject();
        target.Remove(ObservedGeneration);
        if (target[Conditions] is JsonArray conditions)
        {
            target[Conditions] = MergeConditions(seen[Conditions] as JsonArray ?? [], conditions, now);
        }

        JsonObject patch = [];
        foreach (string name in seen.Select(p => p.Key).Union(target.Select(p => p.Key)).ToArray())
        {
            if (name != ObservedGeneration && !foreign.Contains(name))
            {
                Compare(seen[name], target[name], name, patch);
            }
        }

        if (patch.Count > 0 || seen[ObservedGeneration] is not JsonValue observed
            || !observed.TryGetValue(out long value) || value != generation)
        {
            patch[ObservedGeneration] = generation;
        }

        return patch;
    }

    /// <summary>A parsed time is serialized with "+00:00". Scripts compare the text, so a kept time must keep its "Z".</summary>
    private static JsonObject WithStoredTimes(JsonObject seen)
    {
        JsonObject stored = seen.DeepClone().AsObject();
        foreach (JsonObject condition in (stored[Conditions] as JsonArray ?? []).OfType<JsonObject>())
        {
            if (condition[LastTransitionTime] is JsonValue value && value.TryGetValue(out string? time))
            {
                condition[LastTransitionTime] = time.Replace("+00:00", "Z", StringComparison.Ordinal);
            }
        }

        return stored;
    }

    private static void Compare(JsonNode? seen, JsonNode? desired, string name, JsonObject patch)
    {
        if (seen is JsonObject before && desired is JsonObject after)
        {
            JsonObject inner = [];
            foreach (string field in before.Select(p => p.Key).Union(after.Select(p => p.Key)).ToArray())
            {
                Compare(before[field], after[field], field, inner);
            }

            if (inner.Count > 0)
            {
                patch[name] = inner;
            }
        }
        else if (!JsonNode.DeepEquals(seen, desired))
        {
            patch[name] = desired?.DeepClone();
        }
    }

    /// <summary>Keeps conditions of other types, and the time of a condition whose status is unchanged.</summary>
    private static JsonArray MergeConditions(JsonArray seen, JsonArray desired, DateTimeOffset now)
    {
        string time = now.UtcDateTime.ToString("yyyy-MM-dd'T'HH:mm:ss'Z'", CultureInfo.InvariantCulture);
        JsonArray merged = [];
        foreach (JsonObject condition in desired.OfType<JsonObject>())
        {
            JsonObject? before = Find(seen, Type(condition));
            JsonObject after = condition.DeepClone().AsObject();
            bool stays = before is not null && JsonNode.DeepEquals(before["status"], after["status"]);
            after[LastTransitionTime] = stays && before![LastTransitionTime] is { } since ? since.DeepClone() : time;
            merged.Add((JsonNode)after);
        }

        foreach (JsonObject foreign in seen.OfType<JsonObject>().Where(c => Find(desired, Type(c)) is null))
        {
            merged.Add(foreign.DeepClone());
        }

        return merged;
    }

    private static JsonObject? Find(JsonArray conditions, string? type) =>
        conditions.OfType<JsonObject>().FirstOrDefault(c => Type(c) == type);

    private static string? Type(JsonObject condition) => condition["type"]?.GetValue<string>();
}
