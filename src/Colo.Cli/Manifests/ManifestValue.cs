using System.Buffers.Text;
using System.Globalization;
using System.Text;
using Colo.Kubernetes;
using YamlDotNet.Core;
using YamlDotNet.Core.Events;
using YamlDotNet.Serialization;

namespace Colo.Cli.Manifests;

/// <summary>A value that <see cref="YamlFile"/> has loaded, with the meaning that kubectl gives it, and its path for errors.</summary>
/// <param name="at">The place of its key, or of its parent's if it has none.</param>
/// <param name="node">Null if the field is absent.</param>
internal sealed class ManifestValue(ManifestReport report, string path, Mark at, object? node)
{
    private const string Tags = "tag:yaml.org,2002:";

    /// <summary>Like kubectl, it knows the booleans and numbers of YAML 1.1, such as off, 1_000, 0x10 and 010.</summary>
    private static readonly IDeserializer Typed = new Deserializer();

    public bool IsNull => node is null || Unquoted(node) is "" or "~" or "null" or "Null" or "NULL";

    public bool IsList => node is List<object>;

    /// <summary>Null if it is absent. Like the next two, it reports a value of another shape.</summary>
    public string? Text => Expect<Scalar>("must be a single value") is not { } scalar ? null
        : scalar.Tag != Tags + "binary" ? scalar.Value
        : Base64.IsValid(scalar.Value) ? Encoding.UTF8.GetString(Convert.FromBase64String(scalar.Value))
        : throw YamlFile.Error(at, "a !!binary value must be base64");

    public IEnumerable<ManifestValue> Items =>
        (Expect<List<object>>("must be a list") ?? [])
            .Select((item, i) => new ManifestValue(report, $"{path}[{i}]", StartOf(item) ?? at, item));

    public IReadOnlyDictionary<string, ManifestValue> Fields =>
        field ??= FieldsOf(Expect<Dictionary<object, object>>("must be a mapping (key: value)") ?? []);

    public ManifestValue this[string name] => Fields.GetValueOrDefault(name) ?? new(report, PathOf(name), at, null);

    public static ManifestValue OfDocument(ManifestReport report, object node) => new(report, "", StartOf(node) ?? Mark.Empty, node);

    /// <summary>The same value, but the paths below it begin anew.</summary>
    public ManifestValue AsDocument() => new(report, "", at, node);

    public string RequiredText() => Require(!IsNull && Text != "", "is required") ? Text ?? "" : "";

    public Dictionary<string, string>? ToMap() =>
        IsNull ? null : Fields.ToDictionary(entry => entry.Key, entry => entry.Value.Text ?? "", StringComparer.Ordinal);

    /// <summary>Spells a boolean or a whole number as kubectl sends it to the API server. Returns any other text as it is.</summary>
    public string? TextAs<T>()
        where T : struct
    {
        // The library differs from kubectl in three forms of numbers: 1:30 is none, whereas 0o17 and 1e+06 are.
        string? text = Unquoted(node)?.Replace("_", "", StringComparison.Ordinal).ToLowerInvariant();
        text = text is ['0', 'o', .. string octal] ? "0" + octal : text;
        bool isWord = text is [.., char last] && char.IsAsciiLetterOrDigit(last)
            && text.All(c => char.IsAsciiLetterOrDigit(c) || c is '+' or '-');
        try
        {
            return isWord ? $"{Typed.Deserialize<T>(text!)}" : AsDecimal();
        }
        catch (YamlException)
        {
            return AsDecimal();
        }

        string? AsDecimal() => long.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out long whole) ? $"{whole}" : Text;
    }

    public void RejectOtherFields(IReadOnlyList<string> allowed, params IReadOnlyList<string> ignored)
    {
        foreach (string unknown in Fields.Keys.Except(allowed.Concat(ignored), StringComparer.Ordinal))
        {
            Fields[unknown].AddError($"unknown field (allowed here: {string.Join(", ", allowed)})");
        }
    }

    public void AddError(string message) => report.AddError(at, path, message);

    public bool Require(bool holds, string otherwise)
    {
        if (!holds)
        {
            AddError(otherwise);
        }

        return holds;
    }

    /// <summary>The place of a single value, or of a mapping's first key.</summary>
    private static Mark? StartOf(object node) => (((node as Dictionary<object, object>)?.Keys.FirstOrDefault() ?? node) as Scalar)?.Start;

    /// <summary>Only text without quotes may stand for null, a boolean, a number or a merge.</summary>
    private static string? Unquoted(object? node) => node is Scalar scalar && (scalar.Tag.IsEmpty
        ? scalar.Style == ScalarStyle.Plain
        : scalar.Tag.Value is Tags + "null" or Tags + "bool" or Tags + "int" or Tags + "float" or Tags + "merge") ? scalar.Value : null;

    private T? Expect<T>(string otherwise)
        where T : class => !IsNull && Require(node is T, otherwise) ? (T?)node : null;

    /// <summary>As in kubectl, a later entry wins, even if it is a merge key. In a list of merged mappings, the first wins.</summary>
    private Dictionary<string, ManifestValue> FieldsOf(Dictionary<object, object> mapping)
    {
        Dictionary<string, ManifestValue> fields = new(StringComparer.Ordinal);
        HashSet<string> written = new(StringComparer.Ordinal);
        foreach ((object entry, object value) in mapping)
        {
            Scalar key = entry as Scalar
                ?? throw YamlFile.Error(at, "a key must be a single value. If this is a template, render it first");
            if (Unquoted(key) == "<<")
            {
                foreach (object source in Enumerable.Reverse(value as List<object> ?? [value]))
                {
                    Dictionary<object, object> merged = source as Dictionary<object, object>
                        ?? throw YamlFile.Error(key.Start, "<< needs a mapping or a list of mappings");
                    FieldsOf(merged).ToList().ForEach(each => fields[each.Key] = each.Value);
                }

                continue;
            }

            fields[key.Value] = new(report, PathOf(key.Value), key.Start, value);
            if (!written.Add(key.Value))
            {
                report.AddWarning(key.Start, key.Value, "the key is repeated. Only its last value is used");
            }
        }

        return fields;
    }

    private string PathOf(string name) => path.Length == 0 ? name : $"{path}.{name}";
}
