namespace Colo.Contracts.Yaml;

/// <summary>Reads the objects of a YAML or JSON file and validates them as the API server would. Reports the errors together.</summary>
public static class VolumeManifest
{
    private const string ListKind = "List";

    public static IReadOnlyList<ReplicatedVolume> ReadFile(string path) => Parse(SourceText.Read(path), path);

    public static IReadOnlyList<ReplicatedVolume> Parse(string text, string file = "manifest") =>
        Parse(text, file, [ReplicatedVolume.KindName], mayBeEmpty: false).Volumes;

    /// <summary>Also accepts ProtectedVirtualMachines and their Secrets.</summary>
    public static Manifests ParseWithVms(string text, string file = "manifest", bool mayBeEmpty = false) =>
        Parse(text, file, [ReplicatedVolume.KindName, ProtectedVirtualMachine.KindName], mayBeEmpty);

    private static Manifests Parse(string text, string file, string[] kinds, bool mayBeEmpty)
    {
        List<SourceScalar> repeatedKeys = [];
        List<SourceNode> documents = SourceTree.Parse(text, file, repeatedKeys.Add);
        List<ManifestError> errors = [];
        if (documents.Count == 0 && !mayBeEmpty)
        {
            errors.Add(new(file, 1, 1, "", $"the file is empty, but must contain a {string.Join(" or ", kinds)}"));
        }

        // `coloctl local status -o json` prints several volumes as an array.
        HashSet<(string Kind, string Name)> names = [];
        object?[] read =
        [
            .. documents.SelectMany(document => (document as SourceList)?.Items ?? [document])
                .SelectMany(root => Unpack(new(file, "", root, errors), ""))
                .Select(item => ReadObject(item.Document, item.Kind, item.ApiVersion, kinds, names, errors)),
        ];
        if (errors.Count > 0)
        {
            throw new ManifestException(errors);
        }

        return new([.. read.OfType<ReplicatedVolume>()], [.. read.OfType<ProtectedVirtualMachine>()])
        {
            Secrets = [.. read.OfType<SecretManifest>()],
            Warnings = [.. repeatedKeys.Take(ManifestError.MaxPerFile).Select(key =>
                new ManifestError(file, key.Start.Line, key.Start.Column, key.Text, "the key is repeated. Only its last value is used"))],
        };
    }

    /// <summary>Returns the document, or its items if it is a list. Items of a ReplicatedVolumeList may leave out their type.</summary>
    private static IEnumerable<(MappingReader Document, string Kind, string ApiVersion)> Unpack(
        MappingReader document, string itemKind, string listVersion = "")
    {
        (string apiVersion, string kind) = itemKind.Length > 0 && !document.Has("kind")
            ? (document.Text("apiVersion", listVersion), itemKind)
            : (document.RequiredText("apiVersion"), document.RequiredText("kind"));
        if (!kind.EndsWith(ListKind, StringComparison.Ordinal))
        {
            return [(document, kind, apiVersion)];
        }

        IReadOnlyList<MappingReader> items = document.Items("items") ?? [];
        document.Ignore("metadata");
        document.RejectUnknownFields();
        return items.SelectMany(item => Unpack(item, kind[..^ListKind.Length], apiVersion));
    }

    private static object? ReadObject(
        MappingReader document, string kind, string apiVersion, string[] kinds, HashSet<(string, string)> names, List<ManifestError> errors)
    {
        if (kind == SecretManifest.KindName && kinds.Contains(ProtectedVirtualMachine.KindName, StringComparer.Ordinal))
        {
            return SecretManifest.Read(document, apiVersion);
        }

        // Errors about the fields of a volume would hide the cause.
        if (kind.Contains("Snapshot", StringComparison.Ordinal))
        {
            document.AddError("kind", $"'{kind}' needs Kubernetes. Apply it with kubectl, or run `coloctl local snapshot create`");
            return null;
        }

        if (apiVersion is not ("" or ReplicatedVolume.GroupVersion))
        {
            document.AddError("apiVersion", $"'{apiVersion}' is not {ReplicatedVolume.GroupVersion}");
        }

        if (kind.Length > 0 && !kinds.Contains(kind, StringComparer.Ordinal))
        {
            document.AddError("kind", $"'{kind}' is not {string.Join(" or ", kinds)}");
        }

        ObjectMetadata metadata = ReadMetadata(document.Mapping("metadata"));
        if (metadata.Name.Length > 0 && !names.Add((kind, metadata.Name)))
        {
            document.Mapping("metadata").AddError("name", $"'{metadata.Name}' is used by an earlier {kind}, but names must differ");
        }

        if (!document.Has("spec"))
        {
            document.AddError("spec", "is required");
        }

        object read = kind == ProtectedVirtualMachine.KindName
            ? new ProtectedVirtualMachine { Metadata = metadata, Spec = new SpecReader(errors).ReadVm(document.Mapping("spec")) }
            : new ReplicatedVolume { Metadata = metadata, Spec = new SpecReader(errors).ReadVolume(document.Mapping("spec")) };
        document.Ignore("status");
        document.RejectUnknownFields();
        return read;
    }

    private static ObjectMetadata ReadMetadata(MappingReader metadata)
    {
        string name = metadata.RequiredText("name");
        if (name.Length > 0 && !VolumeRules.IsName(name))
        {
            metadata.AddError("name", $"'{name}' must be {VolumeRules.NameAllowed}");
        }

        ObjectMetadata read = new()
        {
            Name = name,
            Namespace = metadata.Text("namespace", "default"),
            Labels = metadata.Has("labels") ? metadata.TextMap("labels") : null,
            Annotations = metadata.Has("annotations") ? metadata.TextMap("annotations") : null,
        };

        // Ignore the fields that the API server adds, so that the output of `kubectl get -o yaml` is valid input.
        foreach (string served in (string[])["labels", "annotations", "uid", "generation", "resourceVersion", "creationTimestamp",
            "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink", "managedFields", "finalizers", "ownerReferences",
            "generateName"])
        {
            metadata.Ignore(served);
        }

        metadata.RejectUnknownFields();
        return read;
    }
}

public sealed record Manifests(IReadOnlyList<ReplicatedVolume> Volumes, IReadOnlyList<ProtectedVirtualMachine> Vms)
{
    public IReadOnlyList<SecretManifest> Secrets { get; init; } = [];

    public IReadOnlyList<ManifestError> Warnings { get; init; } = [];
}
