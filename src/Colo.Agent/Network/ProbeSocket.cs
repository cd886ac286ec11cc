using System.Net;
using System.Net.Sockets;
using Colo.Linux;

namespace Colo.Agent.Network;

internal enum ProbeKind : byte
{
    Small = 1,
    FullSize = 2,
    SmallAnswer = 3,
    FullSizeAnswer = 4,
}

internal readonly record struct Probe(ProbeKind Kind, byte Sequence, IPAddress Sender, int InterfaceIndex);

/// <summary>The sockets for probes. A datagram has its kind and its number. A full-size probe continues with zeroes.</summary>
internal sealed class ProbeSocket : IDisposable
{
    /// <summary>The largest IP packet.</summary>
    private const int MaxPacketBytes = ushort.MaxValue;

    /// <summary>The headers of IP and UDP.</summary>
    private const int Ipv4HeaderBytes = 28, Ipv6HeaderBytes = 48;

    /// <summary>IP_MTU_DISCOVER and IPV6_MTU_DISCOVER. IP_PMTUDISC_PROBE forbids fragments, and ignores reports of routers.</summary>
    private const int Ipv4Discovery = 10, Ipv6Discovery = 23, ProbeDiscovery = 3;

    /// <summary>SO_PRIORITY. The highest value that needs no privilege lets a probe pass the data in the node's queue.</summary>
    private const int SolSocket = 1, SoPriority = 12, InteractivePriority = 6;

    /// <summary>SO_SNDBUFFORCE. The probes to absent peers occupy the buffer for seconds, and must leave room for the others.</summary>
    private const int SoSendBufferForce = 32, SendBufferBytes = 4 << 20;

    private const int HeadBytes = 2;

    private readonly Socket socket;

    /// <summary>If both nodes sent from the port on which they listen, a firewall would admit each one's probes as replies.</summary>
    private readonly Socket sender;
    private readonly Socket handshakes;
    private readonly IPEndPoint local;
    private readonly byte[] outgoing = new byte[MaxPacketBytes];
    private readonly byte[] incoming = new byte[HeadBytes];

    /// <exception cref="SocketException">The port is taken.</exception>
    public ProbeSocket(IPEndPoint local)
    {
        this.local = local;
        socket = new(local.AddressFamily, SocketType.Dgram, ProtocolType.Udp) { Blocking = false };
        sender = new(local.AddressFamily, SocketType.Dgram, ProtocolType.Udp) { Blocking = false };
        try
        {
            SocketOptionLevel level = IsIpv4 ? SocketOptionLevel.IP : SocketOptionLevel.IPv6;
            socket.SetSocketOption(level, SocketOptionName.PacketInformation, true);
            sender.SetRawSocketOption((int)level, IsIpv4 ? Ipv4Discovery : Ipv6Discovery, BitConverter.GetBytes(ProbeDiscovery));
            sender.SetRawSocketOption(SolSocket, SoPriority, BitConverter.GetBytes(InteractivePriority));
            sender.SetRawSocketOption(SolSocket, SoSendBufferForce, BitConverter.GetBytes(SendBufferBytes));
            AcceptOnly([]);
            socket.Bind(local);
            InterfaceFilter.Attach(sender, []);
            sender.Bind(new IPEndPoint(local.Address, 0));
            handshakes = HandshakeProbe.Reserve(local.Address);
        }
        catch
        {
            socket.Dispose();
            sender.Dispose();
            throw;
        }
    }

    /// <summary>The source of each <see cref="HandshakeProbe"/>.</summary>
    public IPEndPoint HandshakeSource => (IPEndPoint)handshakes.LocalEndPoint!;

    private bool IsIpv4 => local.AddressFamily == AddressFamily.InterNetwork;

    /// <summary>The kernel drops what arrives elsewhere, so that a flood from a pod cannot crowd out the probes.</summary>
    public void AcceptOnly(IEnumerable<int> interfaceIndexes) => InterfaceFilter.Attach(socket, [.. interfaceIndexes.Distinct()]);

    public void Send(ProbeKind kind, byte sequence, PeerLink link)
    {
        (outgoing[0], outgoing[1]) = ((byte)kind, sequence);
        int length = kind == ProbeKind.FullSize ? Math.Min(link.Mtu, MaxPacketBytes) - (IsIpv4 ? Ipv4HeaderBytes : Ipv6HeaderBytes) : 0;
        try
        {
            sender.SendTo(outgoing.AsSpan(0, Math.Max(HeadBytes, length)), new IPEndPoint(link.Route.Host, local.Port));
        }
        catch (SocketException)
        {
            // The probe counts as lost.
        }
    }

    /// <summary>Null if nothing has arrived within the timeout.</summary>
    public Probe? Receive(TimeSpan timeout)
    {
        (SocketFlags flags, EndPoint from) = (SocketFlags.None, local);
        try
        {
            return socket.Poll(timeout, SelectMode.SelectRead)
                && socket.ReceiveMessageFrom(incoming, ref flags, ref from, out IPPacketInformation packet) == HeadBytes
                    ? new((ProbeKind)incoming[0], incoming[1], ((IPEndPoint)from).Address, packet.Interface)
                    : null;
        }
        catch (SocketException)
        {
            // The datagram had a wrong checksum.
            return null;
        }
    }

    public void Dispose()
    {
        socket.Dispose();
        sender.Dispose();
        handshakes.Dispose();
    }
}
