using k8s;
using k8s.Exceptions;
using k8s.KubeConfigModels;
using YamlDotNet.Core;
using YamlDotNet.Serialization;
using YamlDotNet.Serialization.NamingConventions;

namespace Colo.Contracts;

/// <summary>Reads kubeconfig files. The client's own reader takes half a second, because it first inspects every Kubernetes type.</summary>
public static class Kubeconfig
{
    /// <summary>Tries the given file, the pod's service account and ~/.kube/config, in this order.</summary>
    public static KubernetesClientConfiguration Find(string? path) => path is null && KubernetesClientConfiguration.IsInCluster()
        ? KubernetesClientConfiguration.InClusterConfig()
        : Load(path ?? KubernetesClientConfiguration.KubeConfigDefaultLocation);

    public static KubernetesClientConfiguration Load(string path, string? context = null) =>
        KubernetesClientConfiguration.BuildConfigFromConfigObject(Parse(path), context);

    public static K8SConfiguration Parse(string path)
    {
        using StreamReader text = File.Exists(path) ? new(path) : throw new KubeConfigException($"kubeconfig file not found at {path}");
        K8SConfiguration parsed = new DeserializerBuilder()
            .WithNamingConvention(CamelCaseNamingConvention.Instance)
            .WithAttemptingUnquotedStringTypeDeserialization()
            .IgnoreUnmatchedProperties()
            .Build()
            .Deserialize<K8SConfiguration?>(new MergingParser(new Parser(text))) ?? new();
        // The paths of certificates are relative to this file.
        parsed.FileName = Path.GetFullPath(path);
        return parsed;
    }
}
