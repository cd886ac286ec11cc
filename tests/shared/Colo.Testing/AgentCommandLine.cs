using Colo.Testing.Local;

namespace Colo.Testing;

/// <summary>The command line of a colo-agent that keeps all its files below <paramref name="Root"/>.</summary>
public sealed record AgentCommandLine(string Node, string Root)
{
    public static string Program => Built.Program("Colo.Agent", "colo-agent");

    public string PoolName { get; init; } = "default";

    public string PoolDirectory { get; init; } = Path.Combine(Root, "pool");

    public string BufferDirectory => Path.Combine(Root, "mem");

    public string SocketDirectory { get; init; } = Path.Combine(Root, "s");

    public string GrpcAddress { get; init; } = "unix:" + Path.Combine(Root, "grpc.sock");

    public string ReplicationAddress { get; init; } = "127.0.0.1:0";

    public string MetricsAddress { get; init; } = "127.0.0.1:0";

    public IReadOnlyList<string> Arguments(params IEnumerable<string> extra) =>
    [
        "--node-name", Node,
        "--pool", $"{PoolName}={PoolDirectory}",
        "--socket-directory", SocketDirectory,
        "--memory-buffer-directory", BufferDirectory,
        "--grpc-listen", GrpcAddress,
        "--replication-listen", ReplicationAddress,
        "--metrics-listen", MetricsAddress,
        .. extra,
    ];
}
