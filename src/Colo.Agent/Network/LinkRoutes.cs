using System.Net;
using System.Net.Sockets;
using Colo.Linux;

namespace Colo.Agent.Network;

/// <summary>
/// The two routing tables of this agent. Probes always take the link. Data takes it only while its table has the route. The tables
/// are numbered after the link port.
/// </summary>
/// <remarks>All methods throw an <see cref="IOException"/> if the kernel refuses.</remarks>
internal sealed class LinkRoutes(AddressFamily family, int replicationPort, int linkPort)
{
    private readonly RoutingTable data = new(linkPort, family);
    private readonly RoutingTable probes = new(linkPort + 1, family);

    /// <summary>The TCP ports of a peer that data takes.</summary>
    public int[] Ports => [replicationPort, linkPort];

    public void AddRules()
    {
        probes.Select(ProtocolType.Udp, linkPort);
        data.Select(ProtocolType.Tcp, linkPort);
        data.Select(ProtocolType.Tcp, replicationPort);
    }

    public void AddRuleForHandshakes(int sourcePort) => probes.SelectSource(ProtocolType.Tcp, sourcePort);

    /// <param name="isChange">False if the call only restores what may have been removed.</param>
    public void Set(HostRoute route, bool carriesData, bool isChange)
    {
        // This comes first, because the kernel refuses a route through an interface that is down.
        if (!carriesData)
        {
            data.Remove(route.Host);
        }

        // Without a carrier, packets wait 3 s for the peer's hardware address. TCP repeats none that is still inside this machine.
        if (!carriesData && isChange)
        {
            Neighbours.DropWaitingPackets(route.Gateway, route.InterfaceIndex);
        }

        probes.Set(route);
        if (carriesData)
        {
            data.Set(route);
        }

        if (carriesData && isChange)
        {
            data.Reroute();
        }
    }

    public void Remove(IPAddress host)
    {
        data.Remove(host);
        probes.Remove(host);
    }

    public void Clear()
    {
        data.Clear();
        probes.Clear();
    }
}
