using k8s;

namespace Colo.Kubernetes;

public static class KubernetesConnection
{
    public static k8s.Kubernetes Open(KubernetesClientConfiguration configuration, params DelegatingHandler[] handlers) =>
        new(configuration, [new RestClientHandler(), .. handlers]);
}
