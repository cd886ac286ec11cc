using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Colo.Testing.Local;
using YamlDotNet.Serialization;

namespace Colo.Compatibility.Tests;

/// <summary>The part of the public surface that the repository's files define.</summary>
internal static class FileSurface
{
    private const string Chart = "charts/colo-operator";

    public static IEnumerable<string> Read() =>
    [
        .. HelmValues(),
        .. Texts("crds", "colo.dev_*.yaml", SearchOption.TopDirectoryOnly).SelectMany(CrdFields),
        .. Texts("src", "colo_*.proto").SelectMany(Protocol),
        .. Names("metric", Texts("src", "*Metrics.cs"), @"""((?:colo|workqueue|controller_runtime|rest_client|leader_election)_\w+)"""),
        .. Names("variable coloctl", Texts("src/Colo.Cli", "*.cs"), @"""(COLO_[A-Z_]+|XDG_[A-Z_]+|KUBECONFIG|NO_COLOR)"""),
        .. Names("alert", Texts($"{Chart}/files/rules", "*.yaml"), @"- alert: (\w+)"),
        .. Names("make", Texts(".", "Makefile", SearchOption.TopDirectoryOnly), @"^([a-z0-9-]+):.*## "),
    ];

    private static IEnumerable<string> HelmValues()
    {
        JsonNode schema = JsonNode.Parse(Texts(Chart, "values.schema.json").Single())!;
        return Fields(schema, "", schema).Select(field => $"helm {field}");
    }

    private static IEnumerable<string> CrdFields(string yaml)
    {
        string json = new SerializerBuilder().JsonCompatible().Build().Serialize(new Deserializer().Deserialize(yaml));
        JsonNode spec = JsonNode.Parse(json)!["spec"]!;
        return
            from version in spec["versions"]!.AsArray()
            let schema = version["schema"]!["openAPIV3Schema"]!
            from field in Fields(schema, "", schema)
            select $"crd {spec["names"]!["kind"]}/{version["name"]} {field}";
    }

    /// <summary>The paths in a JSON schema, and PATH=VALUE for each value of an enumeration.</summary>
    private static IEnumerable<string> Fields(JsonNode schema, string path, JsonNode root)
    {
        if ((string?)schema["$ref"] is { } reference)
        {
            return Fields(reference.Split('/')[1..].Aggregate(root, (node, name) => node[name]!), path, root);
        }

        return
        [
            .. path.Length > 0 ? [path] : Array.Empty<string>(),
            .. (schema["enum"]?.AsArray() ?? []).Select(value => $"{path}={value}"),
            .. schema["items"] is { } items ? Fields(items, path, root) : [],
            .. (schema["properties"]?.AsObject() ?? [])
                .SelectMany(field => Fields(field.Value!, $"{path}.{field.Key}".TrimStart('.'), root)),
        ];
    }

    /// <summary>The methods, the fields with their numbers and types, and the numbers of each enumeration.</summary>
    private static IEnumerable<string> Protocol(string proto)
    {
        string text = Regex.Replace(proto, "//.*", "");
        string package = Regex.Match(text, @"package ([\w.]+);").Groups[1].Value;
        foreach (Match block in Regex.Matches(text, @"^(service|message|enum) (\w+) \{((?:[^{}]|\{[^{}]*\})*)\}", RegexOptions.Multiline))
        {
            (string pattern, string line) = block.Groups[1].Value switch
            {
                "service" => (@"rpc (\w+) ?\(([^)]+)\) returns \(([^)]+)\)", "/$1($2) $3"),
                "message" => (@"(?:optional )?((?:repeated )?(?:map<[^>]+>|[\w.]+)) (\w+) = (\d+)", ".$2 = $3 $1"),
                _ => (@"\w+ = (\d+)", " = $1"),
            };
            foreach (Match member in Regex.Matches(block.Groups[3].Value, pattern))
            {
                yield return $"grpc {package}.{block.Groups[2].Value}{member.Result(line)}";
            }
        }
    }

    private static IEnumerable<string> Names(string kind, IEnumerable<string> texts, string pattern) =>
        texts.SelectMany(text => Regex.Matches(text, pattern, RegexOptions.Multiline)).Select(match => $"{kind} {match.Groups[1].Value}");

    private static IEnumerable<string> Texts(string folder, string pattern, SearchOption depth = SearchOption.AllDirectories) =>
        Directory.EnumerateFiles(Path.Combine(Built.Repository, folder), pattern, depth).Select(File.ReadAllText);
}
