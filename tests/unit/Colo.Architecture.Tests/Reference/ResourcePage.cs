using YamlDotNet.RepresentationModel;

namespace Colo.Architecture.Tests.Reference;

/// <summary>The fields of a resource whose CRD is not generated from the code.</summary>
internal static class ResourcePage
{
    public static Page Create(string plural)
    {
        YamlStream file = [];
        file.Load(new StringReader(File.ReadAllText(Path.Combine(Repository.Root, "crds", $"colo.dev_{plural}.yaml"))));
        YamlNode crd = file.Documents[0].RootNode["spec"], version = crd["versions"][0], schema = version["schema"]["openAPIV3Schema"];
        Page page = new($"{crd["names"]["kind"]} ({crd["group"]}/{version["name"]})", Page.Prose($"{schema["description"]}"));
        foreach ((string name, YamlNode section) in Properties(schema).Where(field => field.Name != "metadata"))
        {
            page.Add($"## {name}", Page.Prose(Find(section, "description")?.ToString()))
                .Table(["field", "type", "default", "description"], Rows(section, ""));
        }

        return page;
    }

    private static IEnumerable<string[]> Rows(YamlNode parent, string prefix) => Properties(parent).SelectMany(field =>
    {
        bool isRequired = Find(parent, "required") is YamlSequenceNode names && names.Any(name => $"{name}" == field.Name);
        string[] row =
        [
            Page.Code(prefix + field.Name),
            Find(field.Schema, "enum") is YamlSequenceNode values ? Page.Codes(values.Select(v => $"{v}")) : $"{field.Schema["type"]}",
            isRequired ? "required" : Page.Code((Find(field.Schema, "default") as YamlScalarNode)?.Value),
            Page.Prose(Find(field.Schema, "description")?.ToString()),
        ];
        YamlNode? item = Find(field.Schema, "items");
        return Rows(item ?? field.Schema, $"{prefix}{field.Name}{(item is null ? "" : "[]")}.").Prepend(row);
    });

    private static IEnumerable<(string Name, YamlNode Schema)> Properties(YamlNode schema) =>
        (Find(schema, "properties") as YamlMappingNode ?? []).Select(field => ($"{field.Key}", field.Value));

    private static YamlNode? Find(YamlNode map, string key) => ((YamlMappingNode)map).Children.TryGetValue(key, out YamlNode? found)
        ? found
        : null;
}
