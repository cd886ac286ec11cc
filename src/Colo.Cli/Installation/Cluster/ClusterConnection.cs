using Colo.Kubernetes;
using k8s;
using k8s.KubeConfigModels;

namespace Colo.Cli.Installation.Cluster;

/// <summary>The client for a kubeconfig's cluster, and the names used in messages. Opening it makes no API call.</summary>
internal sealed class ClusterConnection(IKubernetes client, string server, string? context, string @namespace, TimeSpan timeout)
    : IInstallation
{
    public IKubernetes Client => client;

    public string Server => server;

    /// <summary>Null inside a pod, where there is no kubeconfig.</summary>
    public string? Context => context;

    public string Namespace => @namespace;

    public TimeSpan Timeout => timeout;

    /// <summary>For a verdict: optional information may be forbidden or absent, but other failures are errors.</summary>
    public bool IsStrict { get; set; }

    public Mode Mode => Mode.Cluster;

    public IVolumes Volumes => new VolumeClient(this);

    public IVms Vms => new VmClient(this);

    public ISnapshots Snapshots => new SnapshotClient(this);

    public IManifests Manifests => new ClusterManifests(this);

    public string NameOf(string @namespace, string name) => $"{@namespace}/{name}";

    public async Task<IController> LookAtControllerAsync(CancellationToken token) => await OperatorLease.LookAsync(this, token);

    public Task<string?> WarningAsync(IEnumerable<ListedVolume> volumes, CancellationToken token) =>
        OperatorLease.WarningAsync(this, volumes, token);

    public static ClusterConnection Open(string? kubeconfig, string? context, string? @namespace, TimeSpan timeout)
    {
        try
        {
            KubernetesClientConfiguration configuration = Configuration(kubeconfig, context);
            if (!Uri.TryCreate(configuration.Host, UriKind.Absolute, out Uri? server) || server.Scheme is not ("http" or "https"))
            {
                throw new FormatException($"the server '{configuration.Host}' is not an http:// or https:// URL");
            }

            if (configuration.AccessToken?.Any(char.IsControl) == true)
            {
                throw new FormatException("the token contains a line break or another control character");
            }

            string inContext = string.IsNullOrEmpty(configuration.Namespace) ? "default" : configuration.Namespace;
            return new ClusterConnection(
                KubernetesConnection.Open(configuration), configuration.Host, configuration.CurrentContext, @namespace ?? inContext,
                timeout);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // The client validates little, so a wrong address, certificate or plugin can cause any exception.
            throw new CommandException(ExitCode.Usage, $"the kubeconfig cannot be used: {Sentence(e)}");
        }
    }

    public ResourceClient<T> Of<T>(ResourceType<T> type) => new(Client, type) { RequestTimeout = Timeout };

    /// <returns>Null if the cluster does not have this type.</returns>
    public Task<ResourceList<T>?> ListIfServedAsync<T>(ResourceType<T> type, ListOptions options, CancellationToken token) =>
        ClusterFault.ExplainedAsync(this, async () =>
        {
            try
            {
                return await Of(type).ListAsync(options, token);
            }
            catch (ApiException e) when (e.Kind == ApiErrorKind.NotFound)
            {
                return null;
            }
        });

    /// <summary>For optional information. Returns null if the request fails, for example without the permission.</summary>
    public async Task<IReadOnlyList<Resource<T>>?> TryListAsync<T>(ResourceType<T> type, ListOptions options, CancellationToken token)
    {
        try
        {
            return (await Of(type).ListAsync(options, token)).Items;
        }
        catch (ApiException e)
        {
            return IsStrict && e.Kind is not (ApiErrorKind.Forbidden or ApiErrorKind.NotFound) ? throw ClusterFault.Explain(e, this) : null;
        }
    }

    /// <summary>kubectl's order: the given file, $KUBECONFIG (merged), ~/.kube/config, the pod's service account.</summary>
    private static KubernetesClientConfiguration Configuration(string? kubeconfig, string? context)
    {
        string? several = Environment.GetEnvironmentVariable("KUBECONFIG");
        if (kubeconfig is null && !string.IsNullOrEmpty(several))
        {
            string[] files = [.. several.Split(Path.PathSeparator, StringSplitOptions.RemoveEmptyEntries).Where(File.Exists)];
            return files.Length == 0
                ? throw new FileNotFoundException($"$KUBECONFIG names {several}, which does not exist")
                : files.Length == 1
                    ? Kubeconfig.Load(files[0], context)
                    : KubernetesClientConfiguration.BuildConfigFromConfigObject(Merged(files), context);
        }

        string path = kubeconfig ?? KubernetesClientConfiguration.KubeConfigDefaultLocation;
        if (File.Exists(path))
        {
            return Kubeconfig.Load(path, context);
        }

        return kubeconfig is null && context is null && KubernetesClientConfiguration.IsInCluster()
            ? KubernetesClientConfiguration.InClusterConfig()
            : throw new FileNotFoundException($"there is no {path}. Give one with --kubeconfig or $KUBECONFIG");
    }

    private static K8SConfiguration Merged(string[] files)
    {
        K8SConfiguration[] each = [.. files.Select(Kubeconfig.Parse).Select(WithAbsolutePaths)];
        return new K8SConfiguration
        {
            CurrentContext = each.Select(c => c.CurrentContext).FirstOrDefault(c => !string.IsNullOrEmpty(c)),
            Clusters = [.. each.SelectMany(c => c.Clusters ?? []).DistinctBy(c => c.Name, StringComparer.Ordinal)],
            Contexts = [.. each.SelectMany(c => c.Contexts ?? []).DistinctBy(c => c.Name, StringComparer.Ordinal)],
            Users = [.. each.SelectMany(c => c.Users ?? []).DistinctBy(u => u.Name, StringComparer.Ordinal)],
        };
    }

    /// <summary>A path is relative to the file that contains it, which is unknown after a merge.</summary>
    private static K8SConfiguration WithAbsolutePaths(K8SConfiguration file)
    {
        foreach (ClusterEndpoint cluster in file.Clusters.Select(c => c.ClusterEndpoint).Where(c => c is not null))
        {
            cluster.CertificateAuthority = Absolute(cluster.CertificateAuthority);
        }

        foreach (UserCredentials user in file.Users.Select(u => u.UserCredentials).Where(u => u is not null))
        {
            (user.ClientCertificate, user.ClientKey) = (Absolute(user.ClientCertificate), Absolute(user.ClientKey));
        }

        return file;

        string? Absolute(string? path) => string.IsNullOrEmpty(path) ? path : Path.Combine(Path.GetDirectoryName(file.FileName)!, path);
    }

    private static string Sentence(Exception e) =>
        e.InnerException is { } inner and not FormatException && inner.Message != e.Message ? $"{e.Message}: {inner.Message}" : e.Message;

    public void Dispose() => Client.Dispose();
}
