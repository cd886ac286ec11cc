using k8s;

namespace Colo.Kubernetes;

/// <summary>Creates a client that counts its requests and detects a dead connection within seconds instead of minutes.</summary>
public static class KubernetesConnection
{
    public static k8s.Kubernetes Open(KubernetesClientConfiguration configuration, params DelegatingHandler[] handlers) =>
        new(configuration, [new RestClientHandler(), .. handlers]);
}
