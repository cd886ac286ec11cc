using System.Reflection;
using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;

namespace Colo.Contracts;

/// <summary>
/// The sections of the spec that agents use. They travel as JSON in <c>PrepareRequest.settings</c>, so a new field needs no mapping. To
/// send another section, add a property with the name that it has in <see cref="ReplicatedVolumeSpec"/>.
/// </summary>
/// <remarks>
/// A missing field has its default. An unknown field is ignored but stays in <see cref="Json"/>, which the agent stores. It therefore
/// takes effect when the agent is upgraded.
/// </remarks>
[JsonConverter(typeof(StoredSettingsConverter))]
public sealed record ReplicaSettings
{
    /// <summary>The settings must fit into the slot of the copy's state file. They take about 300 bytes.</summary>
    private const int MaxJsonBytes = 2048;

    /// <summary>The state file nests the settings, and must stay within the depth that its reader allows.</summary>
    private const int MaxJsonDepth = 8;

    /// <summary>The planner needs the settings several times in each reconcile, and computing them takes reflection and a hash.</summary>
    private static readonly ConditionalWeakTable<ReplicatedVolumeSpec, ReplicaSettings> BySpec = [];

    /// <summary>Null if an older operator has sent the settings.</summary>
    public VolumeMode? Mode { get; init; }

    public int Replicas { get; init; } = 2;

    public bool? ReadOnly { get; init; }

    public BufferSpec Buffer { get; init; } = new();

    public CheckpointSpec Checkpoint { get; init; } = new();

    public FailoverSpec Failover { get; init; } = new();

    public IoLimits? Limits { get; init; }

    public ResyncSpec Resync { get; init; } = new();

    public VerifySpec Verify { get; init; } = new();

    public string Json { get; private init; } = "";

    /// <summary>Identifies <see cref="Json"/>. The agent reports it, so that the operator knows whether to resend.</summary>
    public string Hash { get; private init; } = "";

    /// <summary>False if the user may save a VM's state at each checkpoint. An extra checkpoint would match no saved state.</summary>
    public bool AllowsExtraCheckpoint => Mode == VolumeMode.HighAvailability && Checkpoint.Interval is null or { Value.Ticks: > 0 };

    private static IEnumerable<SpecField> Sections =>
        SpecField.TopLevel.Where(section => typeof(ReplicaSettings).GetProperty(section.Property.Name) is not null);

    /// <summary>A value outside its limits becomes the nearest allowed one, because an invalid spec must not block a failover.</summary>
    public static ReplicaSettings Of(ReplicatedVolumeSpec spec) =>
        BySpec.GetValue(spec, static key => Read(Write(Sections, key).ToJsonString(), errors: []));

    /// <exception cref="JsonException">The text is malformed, or a value is not allowed. The message names the field.</exception>
    public static ReplicaSettings Parse(string json)
    {
        List<string> errors = [];
        ReplicaSettings settings = Encoding.UTF8.GetByteCount(json) <= MaxJsonBytes
            ? Read(json, errors)
            : throw new JsonException($"must be at most {MaxJsonBytes} bytes");
        return errors.Count == 0 ? settings : throw new JsonException(string.Join("; ", errors));
    }

    /// <summary>Replaces each value that is not allowed, and adds the reason to <paramref name="errors"/>.</summary>
    internal static ReplicaSettings Read(string json, List<string> errors)
    {
        using JsonDocument document = JsonDocument.Parse(json, new() { MaxDepth = MaxJsonDepth });
        ReplicaSettings settings =
            new() { Json = json, Hash = Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(json)), 0, 8) };
        try
        {
            Fill(settings, Sections, document.RootElement, errors);
            return settings;
        }
        catch (InvalidOperationException e)
        {
            // The root is not an object, or a string is not valid Unicode.
            throw new JsonException(e.Message, e);
        }
    }

    private static JsonObject Write(IEnumerable<SpecField> fields, ReplicatedVolumeSpec spec)
    {
        JsonObject json = [];
        foreach (SpecField field in fields)
        {
            if (field.ValueIn(spec) is { } value)
            {
                json[field.Name] = field.IsSection
                    ? Write(field.Fields, spec)
                    : JsonSerializer.SerializeToNode(WithinLimits(field, value, errors: []), VolumeDocument.JsonOptions);
            }
        }

        return json;
    }

    private static object Fill(object section, IEnumerable<SpecField> fields, JsonElement json, List<string> errors)
    {
        foreach (SpecField field in fields)
        {
            if (json.TryGetProperty(field.Name, out JsonElement given) && given.ValueKind != JsonValueKind.Null
                && ReadValue(field, given, errors) is { } value)
            {
                PropertyInfo property = section.GetType().GetProperty(field.Property.Name)!;
                property.SetValue(section, WithinLimits(field, value, errors));
            }
        }

        return section;
    }

    private static object? ReadValue(SpecField field, JsonElement json, List<string> errors)
    {
        string error = "must be an object";
        if (field.IsSection || field.IsMap)
        {
            if (json.ValueKind == JsonValueKind.Object)
            {
                return field.IsSection
                    ? Fill(Activator.CreateInstance(field.Type)!, field.Fields, json, errors)
                    : json.EnumerateObject().DistinctBy(p => p.Name).ToDictionary(p => p.Name, p => p.Value.ToString());
            }
        }
        else if (field.TryParse(json.ToString(), out object? value, out error))
        {
            return value;
        }

        errors.Add($"{field.Path} {error}");
        return null;
    }

    private static object? WithinLimits(SpecField field, object value, List<string> errors)
    {
        FieldLimit? broken = field.Limits.FirstOrDefault(limit => !limit.Holds(value));
        if (broken is { ForNewVolumes: false })
        {
            errors.Add($"{field.Path} {broken.Message}");
        }

        return broken is null ? value : broken.Nearest(value);
    }
}

/// <summary>Stores settings as received. A copy must open even if another version stored a value that this one rejects.</summary>
public sealed class StoredSettingsConverter : JsonConverter<ReplicaSettings>
{
    public override ReplicaSettings Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
        ReplicaSettings.Read(JsonElement.ParseValue(ref reader).GetRawText(), errors: []);

    public override void Write(Utf8JsonWriter writer, ReplicaSettings value, JsonSerializerOptions options) =>
        writer.WriteRawValue(value.Json);
}
