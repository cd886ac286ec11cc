using Colo.Agent.Options;
using Colo.Contracts;
using Colo.Hosting;
using Colo.Kubernetes;
using k8s;
using k8s.Exceptions;

namespace Colo.Agent.Cluster;

/// <summary>Owns the Kubernetes client, if the agent runs in a cluster. All records and the node's Lease share it.</summary>
public sealed class ClusterAccess : IDisposable
{
    private const string NamespaceFile = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";

    /// <summary>Above etcd's limit, because a volume that the operator ignores for its size must keep serving.</summary>
    private const int MaxReplyBytes = 2 << 20;

    private readonly IKubernetes? client;

    private ClusterAccess(IKubernetes? client, string @namespace, TimeSpan requestTimeout) =>
        (this.client, Namespace, RequestTimeout) = (client, @namespace, requestTimeout);

    public bool IsEnabled => client is not null;

    public IKubernetes Client => client ?? throw new InvalidOperationException("this agent has no Kubernetes API");

    /// <summary>The namespace of the agent's Lease. Volumes may be in any namespace.</summary>
    public string Namespace { get; }

    public TimeSpan RequestTimeout { get; }

    public ApiTransport? Transport { get; private init; }

    public static ClusterAccess Open(AgentOptions options)
    {
        TimeSpan timeout = options.Limits.KubernetesTimeout;
        bool isWanted = options.Kubernetes == "true"
            || (options.Kubernetes == "auto" && (options.Kubeconfig.Length > 0 || KubernetesClientConfiguration.IsInCluster()));
        return isWanted ? Connect(options, timeout) : new(null, "", timeout);
    }

    private static ClusterAccess Connect(AgentOptions options, TimeSpan timeout)
    {
        try
        {
            KubernetesClientConfiguration configuration = options.Kubeconfig.Length > 0
                ? Kubeconfig.Load(options.Kubeconfig)
                : KubernetesClientConfiguration.InClusterConfig();

            configuration.HttpClientTimeout = timeout;
            string @namespace = options.KubernetesNamespace.Length > 0 ? options.KubernetesNamespace
                : options.Kubeconfig.Length == 0 && File.Exists(NamespaceFile) ? File.ReadAllText(NamespaceFile).Trim()
                : configuration.Namespace is { Length: > 0 } own ? own
                : "default";
            ApiTransport transport = new(TimeProvider.System);
            k8s.Kubernetes client = new(configuration, new ReplyLimit(MaxReplyBytes), transport);
            return new(client, @namespace, timeout) { Transport = transport };
        }
        catch (Exception e) when (e is KubeConfigException or KubernetesClientException or InvalidOperationException or FormatException
            or System.Security.Cryptography.CryptographicException or YamlDotNet.Core.YamlException)
        {
            throw new OptionsException(
                $"--kubernetes, --kubeconfig: {(options.Kubeconfig.Length > 0 ? options.Kubeconfig : "no service account")}: {e.Message}",
                e);
        }
    }

    public void Dispose() => client?.Dispose();
}
