using YamlDotNet.Core;
using YamlDotNet.RepresentationModel;

namespace Colo.Contracts.Yaml;

/// <summary>Reads the ReplicatedVolumes of a YAML file and validates them as the API server would. Reports all errors together.</summary>
public static class VolumeManifest
{
    public static IReadOnlyList<ReplicatedVolume> ReadFile(string path) => Parse(File.ReadAllText(path), path);

    public static IReadOnlyList<ReplicatedVolume> Parse(string text, string file = "manifest")
    {
        List<ManifestError> errors = [];
        List<ReplicatedVolume> volumes = [];
        foreach (YamlDocument document in Documents(text, file))
        {
            volumes.Add(ReadVolume(file, document.RootNode, errors));
        }

        if (volumes.Count == 0)
        {
            errors.Add(new(file, 1, 1, "", "the file is empty, but must contain a ReplicatedVolume"));
        }

        foreach ((string name, int count) in volumes.CountBy(v => v.Metadata.Name).Where(n => n.Value > 1))
        {
            errors.Add(new(file, 1, 1, "metadata.name", $"'{name}' is used by {count} documents, but names must differ"));
        }

        return errors.Count == 0 ? volumes : throw new ManifestException(errors);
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

    private static ReplicatedVolume ReadVolume(string file, YamlNode root, List<ManifestError> errors)
    {
        MappingReader document = new(file, "", root, errors);
        string apiVersion = document.RequiredText("apiVersion");
        string kind = document.RequiredText("kind");
        if (apiVersion is not ("" or ReplicatedVolume.GroupVersion))
        {
            document.AddError("apiVersion", $"'{apiVersion}' is not {ReplicatedVolume.GroupVersion}");
        }

        if (kind is not ("" or ReplicatedVolume.KindName))
        {
            document.AddError("kind", $"'{kind}' is not {ReplicatedVolume.KindName}");
        }

        ObjectMetadata metadata = ReadMetadata(document.Mapping("metadata"));
        if (!document.Has("spec"))
        {
            document.AddError("spec", "is required");
        }

        ReplicatedVolumeSpec read = new SpecReader(errors).Read(document.Mapping("spec"));
        document.Ignore("status");
        document.RejectUnknownFields();
        return new ReplicatedVolume { Metadata = metadata, Spec = read };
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
