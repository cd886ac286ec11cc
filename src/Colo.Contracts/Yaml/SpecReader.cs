namespace Colo.Contracts.Yaml;

internal sealed class SpecReader(List<ManifestError> errors)
{
    private readonly Dictionary<string, (MappingReader Section, string Name)> locations = new(StringComparer.Ordinal);

    public ReplicatedVolumeSpec Read(MappingReader yaml)
    {
        int errorsBefore = errors.Count;
        ReplicatedVolumeSpec spec = (ReplicatedVolumeSpec)ReadSection(typeof(ReplicatedVolumeSpec), SpecField.TopLevel, yaml);

        // A malformed value was replaced by its default. An error about that default would mislead.
        if (errors.Count == errorsBefore)
        {
            foreach (VolumeRule rule in VolumeRules.All.Where(r => !r.Holds(spec)))
            {
                (MappingReader section, string name) = locations[rule.Path];
                section.AddError(name, rule.Message);
            }
        }

        return spec;
    }

    private object ReadSection(Type type, IReadOnlyList<SpecField> fields, MappingReader yaml)
    {
        object section = Activator.CreateInstance(type)!;
        foreach (SpecField field in fields)
        {
            locations[field.Path] = (yaml, field.Name);
            if (field.IsRequired && !yaml.Has(field.Name))
            {
                yaml.AddError(field.Name, "is required");
            }

            object? value = field.IsSection ? ReadSection(field.Type, field.Fields, yaml.Mapping(field.Name))
                : field.IsMap ? yaml.TextMap(field.Name)
                : yaml.Value(field);
            if (value is not null)
            {
                field.Property.SetValue(section, value);
            }
        }

        yaml.RejectUnknownFields();
        return section;
    }
}
