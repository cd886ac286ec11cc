using System.Text;
using System.Text.Json;
using Colo.Contracts;
using Colo.Kubernetes;
using YamlDotNet.Core;

namespace Colo.Cli.Manifests;

/// <summary>Reads the objects of a YAML or JSON file and validates them as the API server would. Reports the errors together.</summary>
public sealed class VolumeManifest
{
    private const string ListKind = "List";
    private const string Kinds = $"{ReplicatedVolume.KindName} or {ProtectedVirtualMachine.KindName}";

    /// <summary>The API server adds them. They are ignored, so that the output of `kubectl get -o yaml` is valid input.</summary>
    private static readonly string[] ServedMetadata =
    [
        "uid", "generation", "resourceVersion", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink",
        "managedFields", "finalizers", "ownerReferences", "generateName",
    ];

    private readonly ManifestReport report;
    private readonly HashSet<(string Kind, string Name)> names = [];
    private readonly List<ReplicatedVolume> volumes = [];
    private readonly List<ProtectedVirtualMachine> vms = [];
    private readonly List<SecretManifest> secrets = [];

    private VolumeManifest(string file) => report = new(file);

    public static ManifestSet Parse(string text, string file = "manifest", bool mayBeEmpty = false)
    {
        try
        {
            return new VolumeManifest(file).Read(YamlFile.Load(AsYaml(text)), mayBeEmpty);
        }
        catch (YamlException e)
        {
            throw new ManifestException(file, e);
        }
    }

    /// <summary>
    /// JSON is YAML, with two exceptions. kubectl and jq print several values without a separator, so these become an array. And YAML
    /// takes three more characters for line breaks, so these are escaped.
    /// </summary>
    private static string AsYaml(string text)
    {
        byte[] json = text.AsSpan().TrimStart() is ['{' or '[', ..] ? Encoding.UTF8.GetBytes(text) : [];
        Utf8JsonReader reader = new(json, new JsonReaderOptions { AllowMultipleValues = true });
        List<string> values = [];
        try
        {
            for (int start = 0; values.Count <= YamlFile.MaxValues && reader.Read(); start = (int)reader.BytesConsumed)
            {
                reader.Skip();
                values.Add(Encoding.UTF8.GetString(json.AsSpan(start..(int)reader.BytesConsumed)));
            }
        }
        catch (JsonException)
        {
            // YAML may begin with a bracket too.
            return text;
        }

        return values.Count == 0 ? text : "\u0085\u2028\u2029".Aggregate(
            values.Count == 1 ? text : $"[{string.Join(',', values)}]",
            (yaml, c) => yaml.Replace($"{c}", $"\\u{(int)c:x4}", StringComparison.Ordinal));
    }

    private ManifestSet Read(List<object> documents, bool mayBeEmpty)
    {
        ManifestValue[] values = [.. documents.Select(node => ManifestValue.OfDocument(report, node)).Where(value => !value.IsNull)];
        if (values.Length == 0 && !mayBeEmpty)
        {
            report.AddError(Mark.Empty, "", $"the file is empty, but must contain a {Kinds}");
        }

        foreach (ManifestValue document in values.SelectMany(Unpack))
        {
            Add(document, document["apiVersion"].RequiredText(), document["kind"].RequiredText());
        }

        return report.Errors.Count > 0
            ? throw new ManifestException([.. report.Errors])
            : new(volumes, vms) { Secrets = secrets, Warnings = [.. report.Warnings.Take(ManifestError.MaxPerFile)] };
    }

    /// <summary>`coloctl local status -o json` prints several volumes as an array.</summary>
    private static IEnumerable<ManifestValue> Unpack(ManifestValue value) =>
        value.IsList ? value.Items.SelectMany(Unpack) : [value.AsDocument()];

    private void Add(ManifestValue document, string apiVersion, string kind)
    {
        if (kind.EndsWith(ListKind, StringComparison.Ordinal))
        {
            document.RejectOtherFields(["apiVersion", "kind", "metadata", "items"]);
            foreach (ManifestValue item in document["items"].Items)
            {
                // The items of a ReplicatedVolumeList may leave out their type.
                (string itemVersion, string itemKind) = kind != ListKind && item["kind"].IsNull
                    ? (item["apiVersion"].Text ?? apiVersion, kind[..^ListKind.Length])
                    : (item["apiVersion"].RequiredText(), item["kind"].RequiredText());
                Add(item, itemVersion, itemKind);
            }
        }
        else if (kind == SecretManifest.KindName)
        {
            secrets.Add(SecretManifest.Read(document, apiVersion));
        }
        else if (kind.Contains("Snapshot", StringComparison.Ordinal))
        {
            // Errors about the fields of a volume would hide the cause.
            document["kind"].AddError($"'{kind}' needs Kubernetes. Apply it with kubectl, or run `coloctl local snapshot create`");
        }
        else
        {
            AddWorkload(document, apiVersion, kind);
        }
    }

    private void AddWorkload(ManifestValue document, string apiVersion, string kind)
    {
        document["apiVersion"].Require(
            apiVersion is "" or ReplicatedVolume.GroupVersion, $"'{apiVersion}' is not {ReplicatedVolume.GroupVersion}");
        document["kind"].Require(kind is "" or ReplicatedVolume.KindName or ProtectedVirtualMachine.KindName, $"'{kind}' is not {Kinds}");
        ObjectMetadata metadata = ReadMetadata(document["metadata"], kind);
        ManifestValue yaml = document["spec"];
        yaml.Require(!yaml.IsNull, "is required");
        if (kind == ProtectedVirtualMachine.KindName)
        {
            vms.AddRange(new SpecJson(report).ReadVm(yaml) is { } spec ? [new() { Metadata = metadata, Spec = spec }] : []);
        }
        else
        {
            volumes.AddRange(new SpecJson(report).ReadVolume(yaml) is { } spec ? [new() { Metadata = metadata, Spec = spec }] : []);
        }

        document.RejectOtherFields(["apiVersion", "kind", "metadata", "spec", "status"]);
    }

    private ObjectMetadata ReadMetadata(ManifestValue metadata, string kind)
    {
        string name = metadata["name"].RequiredText();
        metadata["name"].Require(name.Length == 0 || VolumeRules.IsName(name), $"'{name}' must be {VolumeRules.NameAllowed}");
        metadata["name"].Require(
            name.Length == 0 || names.Add((kind, name)), $"'{name}' is used by an earlier {kind}, but names must differ");
        metadata.RejectOtherFields(["name", "namespace", "labels", "annotations"], ServedMetadata);
        return new()
        {
            Name = name,
            Namespace = metadata["namespace"].Text ?? "default",
            Labels = metadata["labels"].ToMap(),
            Annotations = metadata["annotations"].ToMap(),
        };
    }
}

public sealed record ManifestSet(IReadOnlyList<ReplicatedVolume> Volumes, IReadOnlyList<ProtectedVirtualMachine> Vms)
{
    public IReadOnlyList<SecretManifest> Secrets { get; init; } = [];

    public IReadOnlyList<ManifestError> Warnings { get; init; } = [];
}
