using System.Text.Json.Serialization;

namespace Colo.Contracts;

public sealed record VmPortSpec
{
    private const int FirstUnprivilegedPort = 1024;
    private const int PrivilegedPortOffset = 10_000;

    /// <summary>Name of the port in the Service. The default consists of port and protocol, such as 22-tcp.</summary>
    [Text(15, Pattern = "^[a-z]([-a-z0-9]*[a-z0-9])?$", Allowed = "1 to 15 lower-case letters, digits or '-', starting with a letter")]
    public string? Name { get; init; }

    /// <summary>The port of the guest, and of the Service.</summary>
    [Bounds(Min = "1", Max = "65535")]
    public required int Port { get; init; }

    /// <summary>The transport protocol.</summary>
    public PortProtocol Protocol { get; init; } = PortProtocol.TCP;

    /// <summary>The port on 127.0.0.1 with `coloctl local`. The default is the guest's port, plus 10000 if that is below 1024.</summary>
    [Bounds(Min = "1", Max = "65535")]
    public int? LocalPort { get; init; }

    /// <summary>A default cannot equal a chosen name, because it starts with a digit.</summary>
    [JsonIgnore]
    public string EffectiveName => Name ?? FormattableString.Invariant($"{Port}-{LowerCaseProtocol}");

    [JsonIgnore]
    public int EffectiveLocalPort => LocalPort ?? (Port < FirstUnprivilegedPort ? Port + PrivilegedPortOffset : Port);

    [JsonIgnore]
    public string LowerCaseProtocol => Protocol == PortProtocol.TCP ? "tcp" : "udp";
}

public enum PortProtocol
{
    /// <summary>Connections.</summary>
    TCP,

    /// <summary>Datagrams.</summary>
    UDP,
}

public enum VmServiceType
{
    /// <summary>An address inside the cluster.</summary>
    ClusterIP,

    /// <summary>Also a port on each node.</summary>
    NodePort,

    /// <summary>Also an address of the cluster's load balancer.</summary>
    LoadBalancer,
}
