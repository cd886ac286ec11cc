using System.Net;

namespace Colo.Agent.Options;

public sealed partial class AgentOptions
{
    /// <summary>sockaddr_un holds 108 bytes. A volume's socket adds its uid (63) and "-vmview.sock".</summary>
    private const int MaxSocketDirectoryLength = 108 - 1 - 63 - 13;

    /// <summary>A Kubernetes object's name has at most 253 characters. The node's Lease is "colo-agent-" and the node's name.</summary>
    private const int MaxNodeNameLength = 253 - 11;
    private const int MaxPoolNameLength = 63;

    public IEnumerable<string> Faults() =>
    [
        .. NameFaults(), .. DirectoryFaults(), .. ListenerFaults(), .. GuestFaults(), .. Tls.Faults(), .. Csi.Faults(), .. Source.Faults(),
        .. PoolFaults(),
    ];

    private IEnumerable<string> NameFaults()
    {
        if (!IsName(NodeName, MaxNodeNameLength))
        {
            yield return $"--node-name: expected 1-{MaxNodeNameLength} of [a-zA-Z0-9.-], not '{NodeName}'";
        }

        if (Pools.Count == 0)
        {
            yield return "--pool NAME=DIR: at least one pool is required";
        }

        foreach (string pool in Pools.Keys.Where(p => !IsName(p, MaxPoolNameLength)))
        {
            yield return $"--pool: a name is 1-{MaxPoolNameLength} of [a-zA-Z0-9.-], not '{pool}'";
        }
    }

    private IEnumerable<string> PoolFaults()
    {
        foreach (string pool in PoolOvercommit.Keys.Union(PoolMinFree.Keys, StringComparer.Ordinal))
        {
            if (!PoolLimits.TryParse(PoolOvercommit.GetValueOrDefault(pool), PoolMinFree.GetValueOrDefault(pool), out _, out string? fault)
                || !Pools.ContainsKey(pool))
            {
                yield return $"--pool-overcommit, --pool-min-free: the pool {pool} of {NodeName}: {fault ?? "no --pool has this name"}";
            }
        }
    }

    private IEnumerable<string> DirectoryFaults()
    {
        IEnumerable<(string Option, string Path)> paths =
        [
            .. Pools.Select(p => ($"--pool {p.Key}", p.Value)),
            ("--socket-directory", SocketDirectory),
            ("--memory-buffer-directory", MemoryBufferDirectory),
            .. ArbiterDirectory.Length > 0 ? new[] { ("--arbiter-directory", ArbiterDirectory) } : [],
            .. SharedGuestDirectory.Length > 0 ? new[] { ("--shared-guest-directory", SharedGuestDirectory) } : [],
            .. StateDirectory.Length > 0 ? new[] { ("--state-directory", StateDirectory) } : [],
        ];
        foreach ((string option, string path) in paths.Where(p => !Path.IsPathFullyQualified(p.Path)))
        {
            yield return $"{option}: expected an absolute path, not '{path}'";
        }

        if (SocketDirectory.Length > MaxSocketDirectoryLength)
        {
            yield return $"--socket-directory: at most {MaxSocketDirectoryLength} characters "
                + $"(a unix socket's path is limited to 107), not {SocketDirectory.Length}";
        }

        foreach ((string pool, string path) in Pools.Where(p => StateDirectory.Length > 0 && IsWithin(StateDirectory, p.Value)))
        {
            yield return $"--state-directory: must be outside the pool {pool} at {path}, because it must not vanish with that disk";
        }

        if (StateDirectory.Length > 0 && !File.Exists(NodeMountsFile))
        {
            yield return $"--node-mounts-file: no file at '{NodeMountsFile}'";
        }

        if (Kubeconfig.Length > 0 && !File.Exists(Kubeconfig))
        {
            yield return $"--kubeconfig: no file at '{Kubeconfig}'";
        }
    }

    private IEnumerable<string> ListenerFaults()
    {
        string[] grpc = GrpcListen.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);
        IEnumerable<(string Option, string Address, bool AllowsUnix)> listeners =
        [
            .. grpc.Select(a => ("--grpc-listen", a, true)),
            ("--replication-listen", ReplicationListen, true),
            ("--metrics-listen", MetricsListen, false),
            .. GuestListen.Length > 0 ? new[] { ("--guest-listen", GuestListen, false) } : [],
        ];
        if (grpc.Length == 0)
        {
            yield return "--grpc-listen: at least one IP:port or unix:/path is required";
        }

        foreach ((string option, string text, bool allowsUnix) in listeners)
        {
            if (!ListenAddress.TryParse(text, out ListenAddress? address) || (address.UnixPath is not null && !allowsUnix))
            {
                yield return $"{option}: expected {(allowsUnix ? "IP:port or unix:/path" : "IP:port")} "
                    + $"with a port of 0-65535, not '{text}'";
            }
        }

        foreach ((string option, string address)
            in new[] { ("--replication-advertise", ReplicationAdvertise), ("--grpc-advertise", GrpcAdvertise) })
        {
            if (address.Length > 0 && !address.Contains(':', StringComparison.Ordinal))
            {
                yield return $"{option}: expected host:port, not '{address}'";
            }
        }

        foreach ((string node, string address) in PeerAddresses.Where(p => !p.Value.Contains(':', StringComparison.Ordinal)))
        {
            yield return $"--peer-address {node}: expected host:port or unix:/path, not '{address}'";
        }

        if (AdvertiseIp.Length > 0 && !IPAddress.TryParse(AdvertiseIp, out _))
        {
            yield return $"--advertise-ip (or POD_IP): expected an IP address, not '{AdvertiseIp}'";
        }
    }

    private IEnumerable<string> GuestFaults()
    {
        if (GuestTls == "required" && !Tls.IsEnabled)
        {
            yield return "--guest-tls: required needs --tls-directory";
        }

        if (GuestSocketGroup.Length > 0 && GuestSockets.ParseGroup(GuestSocketGroup) is null)
        {
            yield return $"--guest-socket-group: expected a numeric group ID, not '{GuestSocketGroup}'";
        }

        if (GuestSockets.ParseMode(GuestSocketMode) is null)
        {
            yield return $"--guest-socket-mode: expected an octal mode from 0600 to 0666, not '{GuestSocketMode}'";
        }
    }

    private static bool IsWithin(string path, string directory) =>
        (path + '/').StartsWith(directory.TrimEnd('/') + '/', StringComparison.Ordinal);

    private static bool IsName(string name, int maxLength) =>
        name.Length > 0 && name.Length <= maxLength
        && !name.AsSpan().ContainsAnyExcept("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-")
        && name[0] != '.';
}
