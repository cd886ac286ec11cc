namespace Colo.Contracts.Yaml;

internal sealed class SpecReader(List<ManifestError> errors)
{
    private readonly Dictionary<string, (MappingReader Section, string Name)> locations = new(StringComparer.Ordinal);
    private bool checksLimits;

    /// <summary>The limits of a volume's fields are among its rules.</summary>
    public ReplicatedVolumeSpec ReadVolume(MappingReader yaml) =>
        RoundUp(Read<ReplicatedVolumeSpec>(
            yaml, SpecField.TopLevel, s => VolumeRules.All.Where(r => !r.Holds(RoundUp(s))).Select(r => (r.Path, r.Message))));

    public VmSpec ReadVm(MappingReader yaml)
    {
        checksLimits = true;
        return Read<VmSpec>(yaml, VmRules.Fields, s => VmRules.All.Where(r => !r.Holds(s)).Select(r => (r.Path, r.Message)));
    }

    private static ReplicatedVolumeSpec RoundUp(ReplicatedVolumeSpec spec) => spec with { Size = VolumeRules.RoundUp(spec.Size) };

    private T Read<T>(MappingReader yaml, IReadOnlyList<SpecField> fields, Func<T, IEnumerable<(string Path, string Message)>> brokenRules)
    {
        int errorsBefore = errors.Count;
        T spec = (T)ReadSection(typeof(T), fields, yaml);

        // A malformed value was replaced by its default. An error about that default would mislead.
        if (errors.Count == errorsBefore)
        {
            foreach ((string path, string message) in brokenRules(spec))
            {
                (MappingReader section, string name) = Locate(path);
                section.AddError(name, message);
            }
        }

        return spec;
    }

    /// <summary>A field of an absent section is reported at the section, and a field of a list's items at the list.</summary>
    private (MappingReader Section, string Name) Locate(string path) =>
        locations.TryGetValue(path, out (MappingReader, string) found) ? found : Locate(path[..path.LastIndexOf('.')]);

    private Array? ReadList(Type itemType, SpecField field, MappingReader yaml)
    {
        if (yaml.Items(field.Name) is not { } items)
        {
            return null;
        }

        Array list = Array.CreateInstance(itemType, items.Count);
        items.Select(item => ReadSection(itemType, field.Fields, item)).ToArray().CopyTo(list, 0);
        return list;
    }

    private object ReadSection(Type type, IReadOnlyList<SpecField> fields, MappingReader yaml)
    {
        object section = Activator.CreateInstance(type)!;
        foreach (SpecField field in fields)
        {
            if (!field.IsInList)
            {
                locations[field.Path] = (yaml, field.Name);
            }

            if (field.IsSection && field.MayBeAbsent && !yaml.Has(field.Name))
            {
                yaml.Ignore(field.Name);
                continue;
            }

            if (field.IsRequired && !yaml.Has(field.Name))
            {
                yaml.AddError(field.Name, "is required");
            }

            object? value = field.IsSection ? ReadSection(field.Type, field.Fields, yaml.Mapping(field.Name))
                : field.IsMap ? yaml.TextMap(field.Name)
                : field.IsTextList ? yaml.TextList(field.Name)
                : field.ItemType is { } itemType ? ReadList(itemType, field, yaml)
                : yaml.Value(field);
            if (value is not null)
            {
                field.Property.SetValue(section, value);
                if (checksLimits && field.Limits.FirstOrDefault(limit => !limit.Holds(value)) is { } broken)
                {
                    yaml.AddError(field.Name, broken.Message);
                }
            }
        }

        yaml.RejectUnknownFields();
        return section;
    }
}
