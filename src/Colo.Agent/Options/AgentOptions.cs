using Colo.Contracts;
using Colo.Hosting;

namespace Colo.Agent.Options;

public sealed partial class AgentOptions : IProgramOptions
{
    public const string OwnMountsFile = "/proc/self/mountinfo";

    [Option("NAME", "name of this node in Kubernetes (required)", PodVariable = "NODE_NAME")]
    public string NodeName { get; init; } = "";

    [Option("NAME=DIR", "a storage pool: a directory for disks (required, can be repeated)", Name = "pool")]
    public Dictionary<string, string> Pools { get; init; } = new(StringComparer.Ordinal);

    [Option("NAME=RATIO", "makes a pool thin: its copies may have up to this multiple of its size (can be repeated)")]
    public Dictionary<string, string> PoolOvercommit { get; init; } = new(StringComparer.Ordinal);

    [Option(
        "NAME=SIZE",
        "free space, such as 50Gi or 10%, below which a pool gets no new copy (can be repeated). The default is 15% for a thin pool, "
            + "and for one on the kubelet's filesystem")]
    public Dictionary<string, string> PoolMinFree { get; init; } = new(StringComparer.Ordinal);

    [Option(
        "DIR",
        "directory on the root disk in which the agent notes each pool's disk. If it is set, the agent rejects a pool whose disk is not "
            + "mounted, and exits if it needs a restart to use a new mount")]
    public string StateDirectory { get; init; } = "";

    [Option("FILE", "the node's mountinfo file, if the agent runs in a container. Only used with --state-directory")]
    public string NodeMountsFile { get; init; } = OwnMountsFile;

    [Option("DIR", "directory of the guests' NBD sockets, one for each volume")]
    public string SocketDirectory { get; init; } = "/run/colo/sockets";

    [Option("DIR", "directory on a tmpfs for checkpoint buffers in memory")]
    public string MemoryBufferDirectory { get; init; } = "/dev/shm/colo";

    [Option("DIR", "directory on a tmpfs in which the agents of one machine note their guests, if a guest can reconnect to any of them")]
    public string SharedGuestDirectory { get; init; } = "";

    [Option("ADDRESS", "addresses to listen on for gRPC calls: IP:port or unix:/path, separated by commas")]
    public string GrpcListen { get; init; } = "127.0.0.1:9540";

    [Option("HOST:PORT", "address that the operator connects to, if it differs from --grpc-listen")]
    public string GrpcAdvertise { get; init; } = "";

    [Option("ADDRESS", "address to listen on for replication: IP:port, or unix:/path if all agents run on one machine")]
    public string ReplicationListen { get; init; } = "127.0.0.1:9541";

    [Option("HOST:PORT", "address that other agents connect to, if it differs from --replication-listen")]
    public string ReplicationAdvertise { get; init; } = "";

    [Option(
        "PORT",
        "UDP port for the probes of a replication network, and TCP port for the memory of VMs. It is open only with such a network",
        Least = "1024",
        Most = "65535")]
    public int LinkPort { get; init; } = 9544;

    [Option("IP", "IP address to advertise for listeners that are bound to 0.0.0.0 or ::", PodVariable = "POD_IP")]
    public string AdvertiseIp { get; init; } = "";

    [Option("IPS", DualStack.Help, PodVariable = DualStack.PodVariable)]
    public IReadOnlyList<string> PodIps { get; init; } = [];

    [Option("IP:PORT", "address to listen on for guests over TCP. By default, guests use unix sockets only")]
    public string GuestListen { get; init; } = "";

    [Option(
        "auto|required|none",
        "whether a guest over TCP needs a certificate for its volume. auto: if the agent uses TLS. "
            + "none: any client that reaches the port can read and write the disks")]
    public string GuestTls { get; init; } = "auto";

    [Option(
        "replicas|all",
        "the nodes on which a guest can open a volume: those with one of its copies, or all. "
            + "all: any agent can read and write every volume that no pod uses. All agents need the same value")]
    public string GuestNodes { get; init; } = "replicas";

    [Option("NUMBER", "group of the guests' sockets, for a QEMU that is not root. The agent must be a member of it or have CAP_CHOWN")]
    public string GuestSocketGroup { get; init; } = "";

    [Option("OCTAL", "file mode of the guests' sockets. Write access to a socket allows reading and writing its disk")]
    public string GuestSocketMode { get; init; } = "0660";

    [Option("IP:PORT", "address to listen on for /metrics, /usage, /healthz and /readyz (plain HTTP)")]
    public string MetricsListen { get; init; } = "127.0.0.1:9543";

    [Option("DIR", "directory of the volume records, which name each volume's primary. Only for use without Kubernetes")]
    public string ArbiterDirectory { get; init; } = "";

    [Option(
        "NODE=ADDRESS",
        "replication address of another agent, to use a volume whose primary is there (can be repeated). By default, its Lease names it",
        Name = "peer-address")]
    public Dictionary<string, string> PeerAddresses { get; init; } = new(StringComparer.Ordinal);

    [Option("auto|true|false", "whether to use the Kubernetes API. auto: in a pod, or with --kubeconfig")]
    public string Kubernetes { get; init; } = "auto";

    [Option("FILE", "kubeconfig file for the Kubernetes API. By default, the agent uses the pod's service account")]
    public string Kubeconfig { get; init; } = "";

    [Option("NAME", "namespace of this agent's Lease. By default, that of the pod or the kubeconfig", PodVariable = "POD_NAMESPACE")]
    public string KubernetesNamespace { get; init; } = "";

    [OptionGroup("tls-")]
    public AgentTlsOptions Tls { get; init; } = new();

    [OptionGroup("csi-")]
    public CsiOptions Csi { get; init; } = new();

    [OptionGroup("source-")]
    public SourceOptions Source { get; init; } = new();

    [OptionGroup]
    public LimitOptions Limits { get; init; } = new();

    [Option($"{ProgramLog.Text}|{ProgramLog.Json}", "log format")]
    public string LogFormat { get; init; } = ProgramLog.Text;

    public bool GuestTlsRequired => GuestTls == "required" || (GuestTls == "auto" && Tls.IsEnabled);

    public bool ServesAllVolumes => GuestNodes == "all";

    public PoolLimits LimitsOf(string pool) =>
        PoolLimits.TryParse(PoolOvercommit.GetValueOrDefault(pool), PoolMinFree.GetValueOrDefault(pool), out PoolLimits? limits, out _)
            ? limits
            : PoolLimits.FullReservation;

    public static ProgramCommand<AgentOptions> Command() => new("colo-agent", "Holds the disks of replicated volumes on one node.");
}

public sealed class AgentTlsOptions : TlsOptions
{
    [Option("NAMES", "DNS names in the certificates of clients that may call this agent, separated by commas. * allows any")]
    public IReadOnlyList<string> OperatorNames { get; init; } = [CertificateNames.Operator];

    [Option(
        "NAMES",
        "DNS names in the certificates of guests over TCP, separated by commas. "
            + "A volume prefix (NAME.NAMESPACE.colo-guest) limits a certificate to that volume. * allows any")]
    public IReadOnlyList<string> GuestNames { get; init; } = [CertificateNames.Guest];

    [Option("NAME", "Kubernetes signer from which the agent requests its certificate. The agent then writes certificate and key itself")]
    public string Signer { get; init; } = "";

    public bool RequestsCertificate => Signer.Length > 0;

    protected override (string Option, string Path)[] Needed => RequestsCertificate ? [.. base.Needed[^1..]] : base.Needed;

    public override IEnumerable<string> Faults() => RequestsCertificate && !IsEnabled
        ? base.Faults().Append(
            "--tls-signer: needs --tls-certificate-file, --tls-key-file and --tls-ca-file. The agent writes the first two")
        : base.Faults();
}

/// <summary>The defaults suit a node with tens of volumes.</summary>
public sealed class LimitOptions
{
    [Option("N", "maximum number of copies on this node", Least = "1", Most = "4096")]
    public int MaxVolumes { get; init; } = 256;

    [Option("N", "maximum number of clients that watch the status at the same time", Least = "1", Most = "1024")]
    public int MaxWatchers { get; init; } = 64;

    [Option("TIME", "how long a shutdown waits for requests to finish and for disks to flush", Least = "1s", Most = "10m")]
    public TimeSpan ShutdownTimeout { get; init; } = TimeSpan.FromSeconds(20);

    [Option("TIME", "interval between health probes of a pool", Least = "1s", Most = "1h")]
    public TimeSpan ProbeInterval { get; init; } = TimeSpan.FromSeconds(2);

    [Option("TIME", "how long a health probe may take before the pool counts as unhealthy", Least = "1s", Most = "10m")]
    public TimeSpan ProbeTimeout { get; init; } = TimeSpan.FromSeconds(5);

    [Option("TIME", "pause between the checks of the copies. Each check rewrites the files of ten", Least = "100ms", Most = "1h")]
    public TimeSpan SelfCheckInterval { get; init; } = TimeSpan.FromSeconds(10);

    [Option("TIME", "pause before retrying an unreachable secondary or volume record", Least = "10ms", Most = "1m")]
    public TimeSpan RetryInterval { get; init; } = TimeSpan.FromMilliseconds(500);

    [Option("TIME", "how long a primary waits for a reply before it detaches its secondary", Least = "100ms", Most = "10m")]
    public TimeSpan PeerTimeout { get; init; } = TimeSpan.FromSeconds(3);

    [Option(
        "TIME",
        "how long a copy that may have lost writes in a power failure waits for the other copy to take over",
        Least = "0s",
        Most = "1h")]
    public TimeSpan TakeoverTimeout { get; init; } = TimeSpan.FromSeconds(30);

    [Option("TIME", "how long one request to the Kubernetes API may take", Least = "100ms", Most = "1m")]
    public TimeSpan KubernetesTimeout { get; init; } = TimeSpan.FromSeconds(3);
}
