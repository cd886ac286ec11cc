using System.Buffers.Text;
using System.Text;

namespace Colo.Contracts.Yaml;

/// <summary>A Secret in a manifest, for a VM that runs without Kubernetes. No error quotes its values.</summary>
public sealed record SecretManifest(string Namespace, string Name, IReadOnlyDictionary<string, byte[]> Data)
{
    internal const string KindName = "Secret";

    internal static SecretManifest Read(MappingReader document, string apiVersion)
    {
        if (apiVersion is not ("" or "v1"))
        {
            document.AddError("apiVersion", $"'{apiVersion}' is not v1");
        }

        Dictionary<string, byte[]> data = new(StringComparer.Ordinal);
        foreach ((string key, string encoded) in document.TextMap("data"))
        {
            if (Base64.IsValid(encoded))
            {
                data[key] = Convert.FromBase64String(encoded);
            }
            else
            {
                document.Mapping("data").AddError(key, "is not base64. Put plain text into stringData");
            }
        }

        foreach ((string key, string text) in document.TextMap("stringData"))
        {
            data[key] = Encoding.UTF8.GetBytes(text);
        }

        MappingReader metadata = document.Mapping("metadata");
        document.Ignore("type");
        document.Ignore("immutable");
        document.RejectUnknownFields();
        return new(metadata.Text("namespace", "default"), metadata.RequiredText("name"), data);
    }
}
