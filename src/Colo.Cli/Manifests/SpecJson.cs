using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;

namespace Colo.Cli.Manifests;

/// <summary>Checks a spec as the API server would, and reads it from JSON as the operator does.</summary>
internal sealed class SpecJson(ManifestReport report)
{
    private bool checksLimits;

    /// <summary>The limits of a volume's fields are among its rules, which see the rounded size.</summary>
    public ReplicatedVolumeSpec? ReadVolume(ManifestValue yaml)
    {
        if (Read<ReplicatedVolumeSpec>(yaml, SpecField.TopLevel) is not { } written)
        {
            return null;
        }

        ReplicatedVolumeSpec spec = written with { Size = VolumeRules.RoundUp(written.Size) };
        VolumeRules.All.Where(rule => !rule.Holds(spec)).ToList().ForEach(rule => Find(yaml, rule.Path).AddError(rule.Message));
        return spec;
    }

    public VmSpec? ReadVm(ManifestValue yaml)
    {
        checksLimits = true;
        VmSpec? spec = Read<VmSpec>(yaml, VmRules.Fields);
        VmRules.All.Where(rule => spec is not null && !rule.Holds(spec)).ToList()
            .ForEach(rule => Find(yaml, rule.Path).AddError(rule.Message));
        return spec;
    }

    /// <summary>A rule about the items of a list is reported at the list.</summary>
    private static ManifestValue Find(ManifestValue yaml, string path) =>
        path.Split('.').Aggregate(yaml, (value, name) => value.IsList ? value : value[name]);

    /// <returns>Null if a field is wrong. An error about a rule would then mislead.</returns>
    private T? Read<T>(ManifestValue yaml, IReadOnlyList<SpecField> fields)
        where T : class
    {
        int faults = report.Faults;
        JsonObject json = SectionOf(yaml, fields);
        return report.Faults == faults ? json.Deserialize<T>(VolumeDocument.JsonOptions) : null;
    }

    private JsonObject SectionOf(ManifestValue section, IReadOnlyList<SpecField> fields)
    {
        JsonObject json = [];
        foreach (SpecField field in fields)
        {
            ManifestValue value = section[field.Name];
            value.Require(!value.IsNull || !field.IsRequired, "is required");
            if (!value.IsNull)
            {
                json[field.Name] = FieldOf(value, field);
            }
        }

        section.RejectOtherFields([.. fields.Select(field => field.Name)]);
        return json;
    }

    private JsonNode? FieldOf(ManifestValue value, SpecField field)
    {
        int faults = report.Faults;
        JsonNode? json = field switch
        {
            { IsSection: true } => SectionOf(value, field.Fields),
            { IsMap: true } => JsonSerializer.SerializeToNode(value.ToMap()),
            { IsTextList: true } =>
                new JsonArray([.. value.Items.Select(item => item.Require(!item.IsNull, "must be a single value") ? item.Text : null)]),
            { ItemType: not null } => new JsonArray([.. value.Items.Select(item => SectionOf(item, field.Fields))]),
            _ => ScalarOf(value, field),
        };
        if (checksLimits && report.Faults == faults
            && field.Limits.FirstOrDefault(limit => !limit.Holds(json.Deserialize(field.Type, VolumeDocument.JsonOptions)!)) is { } broken)
        {
            value.AddError(broken.Message);
        }

        return json;
    }

    private static JsonNode? ScalarOf(ManifestValue value, SpecField field)
    {
        string? text = field.Type == typeof(bool) ? value.TextAs<bool>()
            : field.Type.IsPrimitive || field.Type == typeof(ByteQuantity) ? value.TextAs<long>()
            : value.Text;
        object? parsed = null;
        if (text is not null && !field.TryParse(text, out parsed, out string error))
        {
            value.AddError(error);
        }

        return JsonSerializer.SerializeToNode(parsed, VolumeDocument.JsonOptions);
    }
}
