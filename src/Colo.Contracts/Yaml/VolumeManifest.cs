using YamlDotNet.Core;
using YamlDotNet.RepresentationModel;

namespace Colo.Contracts.Yaml;

/// <summary>Reads the objects of a YAML file and validates them as the API server would. Reports all errors together.</summary>
public static class VolumeManifest
{
    public static IReadOnlyList<ReplicatedVolume> ReadFile(string path) => Parse(File.ReadAllText(path), path);

    public static IReadOnlyList<ReplicatedVolume> Parse(string text, string file = "manifest") =>
        Parse(text, file, [ReplicatedVolume.KindName]).Volumes;

    /// <summary>Also accepts ProtectedVirtualMachines.</summary>
    public static Manifests ParseWithVms(string text, string file = "manifest") =>
        Parse(text, file, [ReplicatedVolume.KindName, ProtectedVirtualMachine.KindName]);

    private static Manifests Parse(string text, string file, string[] kinds)
    {
        List<ManifestError> errors = [];
        object[] read = [.. Documents(text, file).Select(document => ReadObject(file, document.RootNode, kinds, errors))];
        if (read.Length == 0)
        {
            errors.Add(new(file, 1, 1, "", $"the file is empty, but must contain a {string.Join(" or ", kinds)}"));
        }

        Manifests all = new([.. read.OfType<ReplicatedVolume>()], [.. read.OfType<ProtectedVirtualMachine>()]);
        foreach ((string name, int count) in
            all.Volumes.CountBy(v => v.Metadata.Name).Concat(all.Vms.CountBy(vm => vm.Metadata.Name)).Where(n => n.Value > 1))
        {
            errors.Add(new(file, 1, 1, "metadata.name", $"'{name}' is used by {count} documents, but names must differ"));
        }

        return errors.Count == 0 ? all : throw new ManifestException(errors);
    }

    private static IList<YamlDocument> Documents(string text, string file)
    {
        YamlStream stream = [];
        try
        {
            stream.Load(new StringReader(text));
        }
        catch (YamlException e)
        {
            throw new ManifestException([new(file, e.Start.Line, e.Start.Column, "", "not YAML: " + e.Message)]);
        }

        return [.. stream.Documents.Where(d => d.RootNode is not YamlScalarNode { Value: null or "" })];
    }

    private static object ReadObject(string file, YamlNode root, string[] kinds, List<ManifestError> errors)
    {
        MappingReader document = new(file, "", root, errors);
        string apiVersion = document.RequiredText("apiVersion");
        string kind = document.RequiredText("kind");
        if (apiVersion is not ("" or ReplicatedVolume.GroupVersion))
        {
            document.AddError("apiVersion", $"'{apiVersion}' is not {ReplicatedVolume.GroupVersion}");
        }

        if (kind.Length > 0 && !kinds.Contains(kind, StringComparer.Ordinal))
        {
            document.AddError("kind", $"'{kind}' is not {string.Join(" or ", kinds)}");
        }

        ObjectMetadata metadata = ReadMetadata(document.Mapping("metadata"));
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
            "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink", "managedFields", "finalizers", "ownerReferences"])
        {
            metadata.Ignore(served);
        }

        metadata.RejectUnknownFields();
        return read;
    }
}

public sealed record Manifests(IReadOnlyList<ReplicatedVolume> Volumes, IReadOnlyList<ProtectedVirtualMachine> Vms);
