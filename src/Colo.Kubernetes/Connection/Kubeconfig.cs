using Colo.Contracts;
using k8s;
using k8s.Exceptions;
using k8s.KubeConfigModels;
using YamlDotNet.Core;
using YamlDotNet.Core.Events;
using YamlDotNet.Serialization;
using YamlDotNet.Serialization.NamingConventions;

namespace Colo.Kubernetes;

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
        K8SConfiguration parsed;
        try
        {
            string text = File.Exists(path)
                ? YamlFile.ReadText(File.OpenRead(path))
                : throw new KubeConfigException($"kubeconfig file not found at {path}");
            parsed = YamlFile.Load(text) is [] ? new() : Deserialize(text);
        }
        catch (YamlException e)
        {
            throw new KubeConfigException(Printable.Of($"{path}:{e.Start.Line}:{e.Start.Column}: {e.Message}"), e);
        }

        // kubectl prints an empty list as null. The client expects lists, and a name in each entry.
        parsed.Clusters = [.. (parsed.Clusters ?? []).Where(cluster => cluster?.Name is not null)];
        parsed.Contexts = [.. (parsed.Contexts ?? []).Where(context => context is { Name: not null, ContextDetails: not null })];
        parsed.Users = [.. (parsed.Users ?? []).Where(user => user?.Name is not null)];

        // The paths of certificates are relative to this file.
        parsed.FileName = Path.GetFullPath(path);
        return parsed;
    }

    private static K8SConfiguration Deserialize(string text)
    {
        try
        {
            // A value has at most two events, and so has its document.
            MergingParser parser = new(new Parser(new StringReader(text)), maxParsingEvents: 4 * YamlFile.MaxValues);
            parser.Consume<StreamStart>();
            return new DeserializerBuilder()
                .WithNamingConvention(CamelCaseNamingConvention.Instance)
                .WithAttemptingUnquotedStringTypeDeserialization()
                .IgnoreUnmatchedProperties()
                .Build()
                .Deserialize<K8SConfiguration?>(parser) ?? new();
        }
        catch (YamlException e)
        {
            // The library's message names C# types, and may quote a credential.
            throw YamlFile.Error(e.Start, "a kubeconfig needs another type of value here");
        }
    }
}
