using System.IO.Compression;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using YamlDotNet.RepresentationModel;

namespace Colo.Contracts;

public static class VolumeDocument
{
    public static JsonSerializerOptions JsonOptions { get; } = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.CamelCase,
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull,
        Converters = { new JsonStringEnumConverter() },
        Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping,
        WriteIndented = true,
        IndentSize = 2,
        RespectRequiredConstructorParameters = true,
    };

    public static string ToJson<T>(T value) => JsonSerializer.Serialize(value, JsonOptions);

    public static T FromJson<T>(string json) =>
        JsonSerializer.Deserialize<T>(json, JsonOptions) ?? throw new JsonException($"null is not a {typeof(T).Name}");

    internal static byte[] ToGzip<T>(T value, CompressionLevel level)
    {
        using MemoryStream packed = new();
        using (GZipStream gzip = new(packed, level, leaveOpen: true))
        {
            JsonSerializer.Serialize(gzip, value, JsonOptions);
        }

        return packed.ToArray();
    }

    public static string ToYaml<T>(T value)
    {
        YamlNode root = ToYamlNode(JsonSerializer.SerializeToNode(value, JsonOptions));
        using StringWriter text = new() { NewLine = "\n" };
        new YamlStream(new YamlDocument(root)).Save(text, assignAnchors: false);

        // YamlStream ends each document with the "..." marker, which a single document does not need.
        string yaml = text.ToString();
        return yaml.EndsWith("...\n", StringComparison.Ordinal) ? yaml[..^4] : yaml;
    }

    private static YamlNode ToYamlNode(JsonNode? node) => node switch
    {
        JsonObject map =>
            new YamlMappingNode(map.Select(p => KeyValuePair.Create<YamlNode, YamlNode>(new YamlScalarNode(p.Key), ToYamlNode(p.Value)))),
        JsonArray list => new YamlSequenceNode(list.Select(ToYamlNode)),
        null => new YamlScalarNode("null"),
        _ => Scalar(node.AsValue()),
    };

    /// <summary>A string that YAML 1.1 would read as a number, as null or as a boolean keeps its quotes.</summary>
    private static YamlScalarNode Scalar(JsonValue value) => value.GetValueKind() != JsonValueKind.String ? new(value.ToJsonString())
        : value.ToString() is var text && (text is [] or [(>= '0' and <= '9') or '-' or '.' or '+', ..]
            || text.ToLowerInvariant() is "~" or "null" or "true" or "false" or "yes" or "no" or "y" or "n" or "on" or "off")
            ? new(text) { Style = YamlDotNet.Core.ScalarStyle.DoubleQuoted }
        : new(text);
}
