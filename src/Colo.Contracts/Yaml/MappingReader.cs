using System.Collections.ObjectModel;
using System.Globalization;
using YamlDotNet.Core;

namespace Colo.Contracts.Yaml;

/// <summary>
/// Reads one YAML mapping field by field. A wrong value adds an error with its location, and reading continues. <see
/// cref="RejectUnknownFields"/> reports the fields that were not read.
/// </summary>
internal sealed class MappingReader
{
    private readonly string file;
    private readonly string path;
    private readonly Mark start;
    private readonly List<ManifestError> errors;
    private readonly IReadOnlyDictionary<string, (Mark Mark, SourceNode Value)> fields;
    private readonly List<string> known = [];

    public MappingReader(string file, string path, SourceNode node, List<ManifestError> errors)
    {
        this.file = file;
        this.path = path;
        this.errors = errors;
        start = node.Start;
        fields = (node as SourceMapping)?.Fields ?? ReadOnlyDictionary<string, (Mark Mark, SourceNode Value)>.Empty;

        // An empty "spec:" is a null scalar. Kubernetes reads it as an empty mapping.
        if (node is not SourceMapping && !node.IsNull)
        {
            AddError(node.Start, path, "must be a mapping (key: value)");
        }
    }

    public bool Has(string field) => fields.TryGetValue(field, out (Mark Mark, SourceNode Value) found) && !found.Value.IsNull;

    public MappingReader Mapping(string field) =>
        new(file, PathOf(field), Take(field)?.Value ?? new SourceScalar(start, "", IsPlain: true), errors);

    /// <summary>Returns null if the field is absent or is no list.</summary>
    public IReadOnlyList<MappingReader>? Items(string field) =>
        List(field)?.Items.Select((item, i) => new MappingReader(file, $"{PathOf(field)}[{i}]", item, errors)).ToList();

    /// <summary>Returns null if the field is absent or is no list.</summary>
    public IReadOnlyList<string>? TextList(string field)
    {
        if (List(field) is not { } list)
        {
            return null;
        }

        List<string> texts = [];
        foreach ((int i, SourceNode item) in list.Items.Index())
        {
            if (item is SourceScalar { IsNull: false } scalar)
            {
                texts.Add(scalar.Text);
            }
            else
            {
                AddError(item.Start, $"{PathOf(field)}[{i}]", "must be a single value");
            }
        }

        return texts;
    }

    public string Text(string field, string defaultValue) => Scalar(field)?.Text ?? defaultValue;

    public string RequiredText(string field)
    {
        if (!Has(field) || fields[field].Value is SourceScalar { Text: "" })
        {
            known.Add(field);
            AddError(start, PathOf(field), "is required");
            return "";
        }

        return Text(field, "");
    }

    /// <summary>Returns null if the field is absent or malformed.</summary>
    public object? Value(SpecField field)
    {
        object? value = null;
        if (Scalar(field.Name) is { } scalar && !field.TryParse(Canonical(scalar, field.Type), out value, out string error))
        {
            AddError(field.Name, error);
        }

        return value;
    }

    public IReadOnlyDictionary<string, string> TextMap(string field)
    {
        Dictionary<string, string> map = new(StringComparer.Ordinal);
        if (Take(field) is not { } found || found.Value.IsNull)
        {
            return map;
        }

        MappingReader inner = new(file, PathOf(field), found.Value, errors);
        foreach (string key in inner.fields.Keys)
        {
            map[key] = inner.Text(key, "");
        }

        return map;
    }

    public void Ignore(string field) => Take(field);

    public void RejectUnknownFields()
    {
        foreach ((string field, (Mark mark, _)) in fields)
        {
            if (known.Contains(field))
            {
                continue;
            }

            string? near = known.Where(name => field.Length <= 2 * name.Length).MinBy(name => Distance(name, field));
            string hint = near is not null && Distance(near, field) <= Math.Max(2, field.Length / 3)
                ? $" (did you mean {near}?)"
                : $" (allowed here: {string.Join(", ", known.Distinct(StringComparer.Ordinal))})";
            AddError(mark, PathOf(field), "unknown field" + hint);
        }
    }

    public void AddError(string field, string message) =>
        AddError(fields.TryGetValue(field, out (Mark Mark, SourceNode Value) found) ? found.Value.Start : start, PathOf(field), message);

    /// <summary>Spells a boolean or a number as kubectl sends it to the API server.</summary>
    private static string Canonical(SourceScalar scalar, Type type) => type switch
    {
        _ when !scalar.IsPlain => null,
        _ when type == typeof(bool) => PlainScalar.AsBoolean(scalar.Text)?.ToString(),
        _ when type == typeof(int) || type == typeof(long) || type == typeof(ByteQuantity) =>
            PlainScalar.AsWholeNumber(scalar.Text)?.ToString(CultureInfo.InvariantCulture),
        _ => null,
    } ?? scalar.Text;

    private static int Distance(string a, string b)
    {
        // Levenshtein distance. It ignores case, which is the most common mistake.
        int[] previous = [.. Enumerable.Range(0, b.Length + 1)];
        for (int i = 1; i <= a.Length; i++)
        {
            int[] current = new int[b.Length + 1];
            current[0] = i;
            for (int j = 1; j <= b.Length; j++)
            {
                int cost = char.ToUpperInvariant(a[i - 1]) == char.ToUpperInvariant(b[j - 1]) ? 0 : 1;
                current[j] = Math.Min(Math.Min(previous[j] + 1, current[j - 1] + 1), previous[j - 1] + cost);
            }

            previous = current;
        }

        return previous[b.Length];
    }

    private (Mark Mark, SourceNode Value)? Take(string field)
    {
        known.Add(field);
        return fields.TryGetValue(field, out (Mark Mark, SourceNode Value) found) ? found : null;
    }

    private SourceList? List(string field)
    {
        SourceNode? node = Take(field)?.Value;
        if (node is not (null or SourceList) && !node.IsNull)
        {
            AddError(field, "must be a list");
        }

        return node as SourceList;
    }

    private SourceScalar? Scalar(string field)
    {
        if (Take(field) is not { } found || found.Value.IsNull)
        {
            return null;
        }

        if (found.Value is SourceScalar scalar)
        {
            return scalar;
        }

        AddError(found.Value.Start, PathOf(field), "must be a single value");
        return null;
    }

    private string PathOf(string field) => path.Length == 0 ? field : $"{path}.{field}";

    private void AddError(Mark mark, string at, string message)
    {
        if (errors.Count == ManifestError.MaxPerFile)
        {
            throw new ManifestException([.. errors, new(file, mark.Line, mark.Column, "", "too many errors. The rest was not checked")]);
        }

        errors.Add(new(file, mark.Line, mark.Column, at, message));
    }
}
