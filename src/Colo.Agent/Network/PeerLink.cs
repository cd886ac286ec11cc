using System.Net;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Agent.Network;

/// <summary>The way to one peer through the replication network.</summary>
internal sealed record PeerLink(string Node, HostRoute Route, string Interface, int Mtu)
{
    /// <summary>Null if the two nodes share no subnet. Both choose the same one.</summary>
    /// <param name="usual">This node's address in the usual network.</param>
    public static PeerLink? To(LinkPeer peer, IPAddress usual, IEnumerable<LocalAddress> own)
    {
        if (!IPAddress.TryParse(peer.Address, out IPAddress? host) || host.AddressFamily != usual.AddressFamily || host.Equals(usual))
        {
            return null;
        }

        return (
            from local in own
            from remote in peer.LinkAddresses.Select(LinkAddress.Parse).OfType<LinkAddress>()
            where local.Address.Subnet == remote.Subnet && !local.Address.Ip.Equals(remote.Ip)
            orderby remote.Subnet.ToString()
            select new PeerLink(peer.Node, new(host, remote.Ip, local.Index, usual), local.Interface, local.Mtu)).FirstOrDefault();
    }
}
