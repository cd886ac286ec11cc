using k8s;

namespace Colo.Kubernetes;

/// <summary>Creates a client that counts its requests and detects a dead connection within seconds instead of minutes.</summary>
public static class KubernetesConnection
{
    /// <summary>Tries the given kubeconfig, the pod's service account, $KUBECONFIG and ~/.kube/config, in this order.</summary>
    public static KubernetesClientConfiguration FindConfiguration(string? kubeconfig = null, string? context = null)
    {
        if (kubeconfig is null && context is null && KubernetesClientConfiguration.IsInCluster())
        {
            return KubernetesClientConfiguration.InClusterConfig();
        }

        return KubernetesClientConfiguration.BuildConfigFromConfigFile(kubeconfig, context);
    }

    public static k8s.Kubernetes Open(KubernetesClientConfiguration configuration, params DelegatingHandler[] handlers) =>
        new(configuration, [new RestClientHandler(), .. handlers]);
}
