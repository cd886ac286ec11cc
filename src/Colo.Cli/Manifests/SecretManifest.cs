using System.Buffers.Text;
using System.Text;

namespace Colo.Cli.Manifests;

/// <summary>A Secret in a manifest, for a VM that runs without Kubernetes. No error quotes its values.</summary>
public sealed record SecretManifest(string Namespace, string Name, IReadOnlyDictionary<string, byte[]> Data)
{
    internal const string KindName = "Secret";

    internal static SecretManifest Read(ManifestValue document, string apiVersion)
    {
        document["apiVersion"].Require(apiVersion is "" or "v1", $"'{apiVersion}' is not v1");
        Dictionary<string, byte[]> data = new(StringComparer.Ordinal);
        foreach ((string key, string encoded) in document["data"].ToMap() ?? [])
        {
            bool isBase64 = document["data"][key].Require(Base64.IsValid(encoded), "is not base64. Put plain text into stringData");
            data[key] = isBase64 ? Convert.FromBase64String(encoded) : [];
        }

        foreach ((string key, string text) in document["stringData"].ToMap() ?? [])
        {
            data[key] = Encoding.UTF8.GetBytes(text);
        }

        document.RejectOtherFields(["apiVersion", "kind", "metadata", "data", "stringData", "type", "immutable"]);
        return new(document["metadata"]["namespace"].Text ?? "default", document["metadata"]["name"].RequiredText(), data);
    }
}
