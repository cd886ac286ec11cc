using System.Net;
using Colo.Contracts;
using Colo.Hosting;

namespace Colo.Operator.Options;

public sealed class OperatorOptions : IProgramOptions
{
    private static readonly string UniqueName = $"{Environment.MachineName}_{Guid.NewGuid():N}";

    [Option("NAME", "the operator's own namespace, with its Lease and the agents' (required)", PodVariable = "POD_NAMESPACE")]
    public string Namespace { get; init; } = "";

    [Option("NAMES", "comma-separated namespaces to manage (default: all)")]
    public IReadOnlyList<string> WatchNamespaces { get; init; } = [];

    [Option("FILE", "kubeconfig file (default: the pod's service account)")]
    public string? Kubeconfig { get; init; }

    [Option("IP:PORT", "listen address for /metrics, /healthz and /readyz (plain HTTP)")]
    public IPEndPoint MetricsListen { get; init; } = new(IPAddress.Any, 8080);

    [Option("IPS", DualStack.Help, PodVariable = DualStack.PodVariable)]
    public IReadOnlyList<string> PodIps { get; init; } = [];

    [Option("true|false", "use leader election. Disable it only if there is never a second operator")]
    public bool LeaderElect { get; init; } = true;

    /// <summary>Short, because one node failure may stop both the operator and a primary.</summary>
    [Option("TIME", "duration of the leader's Lease", Least = "2s", Most = "5m")]
    public TimeSpan LeaderLease { get; init; } = TimeSpan.FromSeconds(6);

    /// <summary>Short, because no operator starts a failover meanwhile. A switchover usually takes less than a second.</summary>
    [Option("TIME", "how long a stopping leader may take to finish its reconciles, switchovers and failovers", Most = "5m")]
    public TimeSpan FinishTimeout { get; init; } = TimeSpan.FromSeconds(5);

    [Option(
        "NAME[@NODE]",
        "name in the leader's Lease (default: host name and a random suffix). With @NODE, a standby takes over sooner if that node fails",
        Name = "identity")]
    public string GivenIdentity { get; init; } = "";

    [Option("N", "maximum number of concurrent reconciles", Least = "1", Most = "1024")]
    public int Workers { get; init; } = 32;

    [Option("TIME", "how long a deletion waits for a node that does not answer", Most = "720h")]
    public TimeSpan DeletionGrace { get; init; } = TimeSpan.FromMinutes(5);

    [Option(
        "KEY=VALUE",
        "a label that a Node needs to hold copies (can be repeated). By default, all nodes hold copies",
        Name = "storage-node-label")]
    public Dictionary<string, string> StorageNodeLabels { get; init; } = new(StringComparer.Ordinal);

    /// <summary>The agents report an invalid value. It must not stop the operator, without which no volume fails over.</summary>
    [Option("NETWORKS", $"the network for replication: {NetworkChoice.Allowed}. By default, the nodes' usual network")]
    public string ReplicationNetwork { get; init; } = "";

    [Option("true|false", "also serve disks over TCP. All agents then need --guest-listen")]
    public bool GuestTcp { get; init; }

    [Option("URI", "address of a Service in front of all agents, as nbds://HOST:PORT, for status.endpoint.tcp. Needs --guest-nodes all")]
    public string GuestAddress { get; init; } = "";

    [Option("true|false", "act as the controller of the CSI driver, and provision volumes for the claims of all namespaces")]
    public bool Csi { get; init; }

    [Option("FILE", "serve the CSI Controller service on this unix socket, and leave provisioning to the stock sidecar")]
    public string CsiSocket { get; init; } = "";

    [Option("N", "maximum number of volumes and snapshots of one namespace's claims; 0 means no limit", Least = "0", Most = "1000000")]
    public int CsiNamespaceLimit { get; init; }

    [Option("true|false", "delete pods that use volumes of the CSI driver if their node is lost or their mount is dead")]
    public bool FreePodsOfLostNodes { get; init; }

    [Option("NAME", "PodTemplate for the pods that make a drain wait for the last usable copy (default: drains do not wait)")]
    public string DrainGuard { get; init; } = "";

    [Option("NAME", "DaemonSet of the keepers, whose outdated pods the operator replaces (default: it does not)")]
    public string KeeperDaemonSet { get; init; } = "";

    [Option("NAME", "DaemonSet of the agents. A keeper is replaced after the agent of its node")]
    public string AgentDaemonSet { get; init; } = "colo-operator-agent";

    [Option(
        "NAME=ADDRESS",
        "a backup target and its colo-backup: HOST:PORT, or service/NAME for a Service in the operator's namespace (can be repeated)",
        Name = "backup-target")]
    public Dictionary<string, string> BackupTargets { get; init; } = new(StringComparer.Ordinal);

    [OptionGroup("snapshot-class-")]
    public SnapshotClassOptions SnapshotClass { get; init; } = new();

    [OptionGroup("vm-")]
    public VmOptions Vm { get; init; } = new();

    [OptionGroup("tls-")]
    public TlsOptions Tls { get; init; } = new();

    [Option("FILE", "CA certificate for signing agent certificates (PEM)")]
    public string SigningCertificateFile { get; init; } = "";

    [Option("FILE", "private key of that CA (PEM)")]
    public string SigningKeyFile { get; init; } = "";

    [Option("NAME", "existing Secret in which the operator creates and renews a CA. It then writes its TLS and signing files itself")]
    public string AuthoritySecret { get; init; } = "";

    [Option("NAME", "existing Secret in which the operator publishes the certificate of that CA for the agents")]
    public string TrustSecret { get; init; } = "";

    [Option("NAME", "existing Secret in which the operator issues and renews the certificate of colo-backup. Needs --authority-secret")]
    public string BackupTlsSecret { get; init; } = "";

    [Option("NAME", "service account whose pods are agents")]
    public string AgentServiceAccount { get; init; } = "colo-operator-agent";

    [Option($"{ProgramLog.Text}|{ProgramLog.Json}", "log format")]
    public string LogFormat { get; init; } = ProgramLog.Text;

    public string Identity => GivenIdentity.Length > 0 ? GivenIdentity : UniqueName;

    public bool SignsCertificates => SigningCertificateFile.Length > 0;

    public bool ManagesAuthority => AuthoritySecret.Length > 0;

    public bool RunsProvisioner => Csi && CsiSocket.Length == 0;

    public static ProgramCommand<OperatorOptions> Command() =>
        new("colo-operator", "Manages the replicated volumes of a Kubernetes cluster.");

    public IEnumerable<string> Faults()
    {
        if (!VolumeRules.IsName(Namespace))
        {
            yield return $"--namespace: a namespace's name, not '{Namespace}'";
        }

        foreach (string name in WatchNamespaces.Where(n => !VolumeRules.IsName(n)))
        {
            yield return $"--watch-namespaces: expected namespace names, not '{name}'";
        }

        if (Csi && WatchNamespaces.Count > 0 && !WatchNamespaces.Contains(Namespace))
        {
            yield return $"--csi: the volumes of claims are in the namespace '{Namespace}', so --watch-namespaces must include it";
        }

        if (CsiSocket.Length > 0 && !(Csi && Directory.Exists(Path.GetDirectoryName(Path.GetFullPath(CsiSocket)))))
        {
            yield return $"--csi-socket: needs --csi and a path in an existing directory, not '{CsiSocket}'";
        }

        if (GuestAddress.Length > 0
            && !(GuestTcp && Uri.TryCreate(GuestAddress, UriKind.Absolute, out Uri? guests)
                && guests is { Scheme: "nbd" or "nbds", Port: > 0 } && GuestAddress.Count(c => c == '/') == 2))
        {
            yield return $"--guest-address: needs --guest-tcp, and nbd://HOST:PORT or nbds://HOST:PORT, not '{GuestAddress}'";
        }

        if (FreePodsOfLostNodes && !Csi)
        {
            yield return "--free-pods-of-lost-nodes: needs --csi";
        }

        if (DrainGuard.Length > 0 && !VolumeRules.IsName(DrainGuard))
        {
            yield return $"--drain-guard: expected the name of a PodTemplate, not '{DrainGuard}'";
        }

        if (!VolumeRules.IsName(AgentServiceAccount))
        {
            yield return $"--agent-service-account: expected the name of a service account, not '{AgentServiceAccount}'";
        }

        foreach ((string name, string address) in BackupTargets.Where(target => !BackupAddress.IsValid(target.Key, target.Value)))
        {
            yield return $"--backup-target: expected NAME=HOST:PORT or NAME=service/NAME, not '{name}={address}'";
        }

        if (BackupTlsSecret.Length > 0 && !ManagesAuthority)
        {
            yield return "--backup-tls-secret: needs --authority-secret";
        }

        foreach (string fault in NameFaults().Concat(CertificateFaults()).Concat(Missing("--kubeconfig", Kubeconfig)).Concat(Vm.Faults()))
        {
            yield return fault;
        }
    }

    private IEnumerable<string> NameFaults() =>
        new (string Option, string Name)[]
        {
            ("--keeper-daemon-set", KeeperDaemonSet), ("--agent-daemon-set", AgentDaemonSet),
            ("--authority-secret", AuthoritySecret), ("--trust-secret", TrustSecret), ("--backup-tls-secret", BackupTlsSecret),
        }
        .Where(given => given.Name.Length > 0 && !given.Name.Split('.').All(VolumeRules.IsName))
        .Select(given => $"{given.Option}: expected the name of an object, not '{given.Name}'");

    private IEnumerable<string> CertificateFaults()
    {
        if (ManagesAuthority || TrustSecret.Length > 0)
        {
            string[] needed =
                [AuthoritySecret, TrustSecret, SigningCertificateFile, SigningKeyFile, Tls.CertificatePath, Tls.KeyPath, Tls.CaPath];
            return needed.Any(string.IsNullOrEmpty) || AuthoritySecret == TrustSecret
                ? ["--authority-secret, --trust-secret: need two different names, and paths for all TLS and signing files"]
                : [];
        }

        string[] unpaired =
            SignsCertificates == SigningKeyFile.Length > 0 ? [] : ["--signing-certificate-file, --signing-key-file: both, or none"];
        return unpaired.Concat(Missing("--signing-certificate-file", SigningCertificateFile))
            .Concat(Missing("--signing-key-file", SigningKeyFile)).Concat(Tls.Faults());
    }

    private static string[] Missing(string option, string? path) =>
        path is { Length: > 0 } && !File.Exists(path) ? [$"{option}: no file at '{path}'"] : [];
}
