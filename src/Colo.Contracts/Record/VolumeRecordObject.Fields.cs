using System.Text.Json;
using System.Text.Json.Nodes;

namespace Colo.Contracts;

public sealed partial class VolumeRecordObject
{
    private const string Term = "term";
    private const string Primary = "currentPrimary";
    private const string Secondary = "currentSecondary";
    private const string SecondaryState = "secondaryState";
    private const string NextSecondary = "nextSecondary";
    private const string OtherSecondaries = "otherSecondaries";
    private const string Revision = "recordRevision";
    private const string RollbackTerm = "recordRollbackTerm";
    private const string RecordId = "recordId";
    private const string Initialized = "initialized";
    private const string Content = "recordContent";
    private const string Consumers = "consumers";
    private const string MinSizeBytes = "minSizeBytes";
    private const string Fill = "recordFill";

    /// <summary>Not a part of the record.</summary>
    private const string Phase = "phase";

    /// <summary>The fields of the status that hold the record. No other class may write them.</summary>
    public static IReadOnlySet<string> FieldNames { get; } =
        new HashSet<string>
        {
            Term, Primary, Secondary, SecondaryState, Revision, RecordId, Initialized, Content, Consumers, MinSizeBytes, RollbackTerm, Fill,
            NextSecondary, OtherSecondaries,
        };

    /// <summary>
    /// Returns the record in a cached status, or null if it is absent or invalid. It may be outdated, so it can show that nothing needs to
    /// be done, but must never be the basis of an action.
    /// </summary>
    public static VolumeRecord? FromCache(string uid, ReplicatedVolumeStatus? status)
    {
        if (status is not { RecordRevision: { } revision, Term: > 0 })
        {
            return null;
        }

        try
        {
            return new VolumeRecord(
                uid, status.Term, status.CurrentPrimary, status.CurrentSecondary, status.SecondaryState, revision,
                status.RecordId ?? "", status.Initialized ?? false, ContentOf(status.RecordContent, revision), status.Consumers,
                status.MinSizeBytes ?? 0)
            {
                RollbackTerm = status.RecordRollbackTerm ?? 0,
                Fill = status.RecordFill,
            }.WithStoredOthers(status.OtherSecondaries, status.NextSecondary);
        }
        catch (ArgumentException)
        {
            return null;
        }
    }

    private VolumeRecord? FromFields(JsonElement volume)
    {
        if (Member(volume, "status") is not { ValueKind: JsonValueKind.Object } status
            || Member(status, Revision) is not { } revision)
        {
            return null;
        }

        try
        {
            return new VolumeRecord(
                uid,
                Member(status, Term)?.GetInt64() ?? 0,
                Member(status, Primary)?.GetString() ?? "",
                Member(status, Secondary)?.GetString() ?? "",
                string.IsNullOrEmpty(Member(status, Secondary)?.GetString())
                    ? Contracts.SecondaryState.None
                    : ParseState(Member(status, SecondaryState)?.GetString()),
                revision.GetInt64(),
                Member(status, RecordId)?.GetString() ?? "",
                Member(status, Initialized)?.GetBoolean() ?? false,
                ContentOf(Member(status, Content)?.GetString(), revision.GetInt64()),
                Member(status, Consumers)?.EnumerateArray().Select(ParseConsumer).ToList(),
                Member(status, MinSizeBytes)?.GetInt64() ?? 0)
            {
                RollbackTerm = Member(status, RollbackTerm)?.GetInt64() ?? 0,
                Fill = Member(status, Fill)?.Deserialize<VolumeFill>(VolumeDocument.JsonOptions),
            }.WithStoredOthers(
                Member(status, OtherSecondaries)?.EnumerateArray().Select(ParseSecondary), Member(status, NextSecondary)?.GetString());
        }
        catch (ArgumentException) when (DamagedCountsAsLost)
        {
            // The values are impossible. An unknown state or type throws another exception, because it may be from a newer version.
            return null;
        }
        catch (Exception e) when (e is ArgumentException or InvalidOperationException or FormatException or JsonException)
        {
            throw new InvalidDataException($"{Location}: its status holds an invalid record: {e.Message}", e);
        }
    }

    /// <summary>A null value removes its field.</summary>
    private static JsonObject ToFields(VolumeRecord record) => new()
    {
        [Term] = record.Term,
        [Primary] = record.Primary,
        [Secondary] = record.Secondary,
        [SecondaryState] = record.SecondaryState.ToString(),
        [NextSecondary] = record.NextSecondary.Length == 0 ? null : record.NextSecondary,
        [OtherSecondaries] = record.StoredOthers is { } others ? new JsonArray([.. others.Select(ToJson)]) : null,
        [RollbackTerm] = record.RollbackTerm == 0 ? null : record.RollbackTerm,
        [Revision] = record.Revision,
        [Consumers] = record.Consumers.Count == 0 ? null : new JsonArray([.. record.Consumers.Select(ToJson)]),
        [MinSizeBytes] = record.MinSizeBytes == 0 ? null : record.MinSizeBytes,
        [Fill] = JsonSerializer.SerializeToNode(record.Fill, VolumeDocument.JsonOptions),
        [Content] = $"{record.Revision}:{record.Content}",

        // A record of the first release lacks these two. The admission policy lets only the operator add them.
        [RecordId] = record.RecordId.Length == 0 ? null : record.RecordId,
        [Initialized] = record is { RecordId.Length: 0, Initialized: false } ? null : record.Initialized,
    };

    private static JsonObject ToJson(VolumeConsumer consumer) =>
        new() { ["node"] = consumer.Node, ["token"] = consumer.Token, ["access"] = consumer.Access.ToString() };

    private static JsonObject ToJson(SecondaryCopy copy) => new() { ["node"] = copy.Node, ["state"] = copy.State.ToString() };

    private static SecondaryCopy ParseSecondary(JsonElement copy) =>
        new(Member(copy, "node")?.GetString() ?? "", ParseState(Member(copy, "state")?.GetString()));

    private static VolumeConsumer ParseConsumer(JsonElement consumer) => new(
        Member(consumer, "node")?.GetString() ?? "",
        Member(consumer, "token")?.GetInt64() ?? 0,
        Member(consumer, "access")?.GetString() is not { } access
            ? ConsumerAccess.Unspecified
            : Choice.Parse<ConsumerAccess>(access) ?? throw new FormatException($"access '{access}'"));

    /// <summary>Builds a JSON patch (RFC 6902) that the API server applies only if the UID and the record are as expected.</summary>
    private JsonArray TestedPatch(VolumeRecord expected, JsonObject next)
    {
        JsonArray patch = [Step("test", isAdopted ? "/status/" + VolumeIdentity.AdoptedUidField : "/metadata/uid", uid)];
        JsonObject before = ToFields(expected);
        foreach ((string field, JsonNode? value) in before.Where(f => f.Value is not null))
        {
            patch.Add(Step("test", "/status/" + field, value?.DeepClone()));
        }

        foreach ((string field, JsonNode? value) in next)
        {
            if (value is not null)
            {
                // "add" replaces a field that exists, and creates one that is absent.
                patch.Add(Step("add", "/status/" + field, value.DeepClone()));
            }
            else if (before[field] is not null)
            {
                patch.Add(new JsonObject { ["op"] = "remove", ["path"] = "/status/" + field });
            }
        }

        return patch;

        static JsonObject Step(string operation, string path, JsonNode? value) =>
            new() { ["op"] = operation, ["path"] = path, ["value"] = value };
    }

    /// <summary>In a merge patch, null removes a field.</summary>
    private static JsonObject NullFields() => new(FieldNames.Select(field => KeyValuePair.Create(field, (JsonNode?)null)));

    /// <summary>
    /// The content is stored with the revision that wrote it. An edit may change the record without updating this field, so a
    /// different revision means "unknown". So does malformed text, because an agent may write anything here.
    /// </summary>
    private static string ContentOf(string? stored, long revision)
    {
        string stamp = $"{revision}:";
        return stored is not null && stored.StartsWith(stamp, StringComparison.Ordinal)
            && stored.Length - stamp.Length <= VolumeRecord.MaxRecordIdLength
            ? stored[stamp.Length..]
            : "";
    }

    private static JsonElement? Member(JsonElement parent, string name) =>
        parent.ValueKind == JsonValueKind.Object && parent.TryGetProperty(name, out JsonElement child)
        && child.ValueKind != JsonValueKind.Null
            ? child
            : null;

    private static SecondaryState ParseState(string? text) =>
        text is null ? Contracts.SecondaryState.None
        : Enum.TryParse(text, out SecondaryState state) && Enum.IsDefined(state) && !int.TryParse(text, out _) ? state
        : throw new FormatException($"{SecondaryState} '{text}'");
}
