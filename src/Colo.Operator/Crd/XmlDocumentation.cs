using System.Collections.Concurrent;
using System.Reflection;
using System.Text.Json;
using System.Xml.Linq;
using Colo.Contracts;

namespace Colo.Operator.Crd;

internal static class XmlDocumentation
{
    private static readonly ConcurrentDictionary<Assembly, IReadOnlyDictionary<string, XElement>> Files = new();

    public static string? Of(Type type) => Find(type.Assembly, "T:" + Name(type));

    public static string? Of(PropertyInfo property)
    {
        Type type = Nullable.GetUnderlyingType(property.PropertyType) ?? property.PropertyType;
        bool isOurs = type.Assembly == property.DeclaringType!.Assembly;
        string? own = Find(property.DeclaringType.Assembly, $"P:{Name(property.DeclaringType)}.{property.Name}")
            ?? (isOurs ? Of(type) : null);
        if (!type.IsEnum)
        {
            return own;
        }

        IEnumerable<string> meanings =
            from value in Choice.Names(type)
            let meaning = Find(type.Assembly, $"F:{Name(type)}.{value}")
            where meaning is not null
            select $"{value}: {meaning}";
        return string.Join(' ', meanings.Prepend(own)).TrimStart() is [_, ..] text ? text : null;
    }

    private static string? Find(Assembly assembly, string member) =>
        Files.GetOrAdd(assembly, Load).TryGetValue(member, out XElement? summary) ? Text(summary) : null;

    private static Dictionary<string, XElement> Load(Assembly assembly)
    {
        string path = Path.Combine(AppContext.BaseDirectory, assembly.GetName().Name + ".xml");
        return XDocument.Load(path)
            .Descendants("member")
            .Where(m => m.Element("summary") is not null)
            .ToDictionary(m => m.Attribute("name")!.Value, m => m.Element("summary")!, StringComparer.Ordinal);
    }

    private static string Text(XElement summary)
    {
        string text = string.Concat(summary.Nodes().Select(node => node switch
        {
            XElement { Name.LocalName: "see" } see => Reference(see.Attribute("cref")?.Value ?? see.Attribute("langword")?.Value ?? ""),
            XElement element => element.Value,
            XText plain => plain.Value,
            _ => "",
        }));
        return string.Join(' ', text.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries));
    }

    private static string Reference(string cref)
    {
        string name = cref[(cref.LastIndexOf('.') + 1)..];
        return cref.StartsWith("P:", StringComparison.Ordinal) ? JsonNamingPolicy.CamelCase.ConvertName(name) : name;
    }

    private static string Name(Type type) => type.FullName!.Replace('+', '.');
}
