using System.Net;
using System.Net.Sockets;

namespace Colo.VmKeeper;

/// <summary>Answers the guest's DHCP in a pod. <see cref="PodFirewall"/> lets only the tap reach it.</summary>
/// <remarks>It runs in the <see cref="ReaderProgram"/>, in every state of the instance.</remarks>
internal sealed class DhcpServer(Socket socket, DhcpLease lease) : IDisposable
{
    /// <summary>The firewall maps port 67 to this one, which needs no capability.</summary>
    public const int Port = 1067;

    private const int ClientPort = 68;
    private const int MaxRequestBytes = 1500;

    private const int SolSocket = 1;
    private const int SoNoCheck = 11;
    private const int SolIp = 0;
    private const int IpUnicastIf = 50;

    private static readonly IPEndPoint Any = new(IPAddress.Any, Port);

    /// <summary>Reads no request yet.</summary>
    public static async Task<DhcpServer> OpenAsync(string vmNamespace)
    {
        GuestDns dns = GuestDns.Parse(await File.ReadAllTextAsync("/etc/resolv.conf"), vmNamespace);
        DhcpLease lease = new(dns, await PodInterface.ReadMtuAsync(CancellationToken.None));
        Socket socket = new(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp) { EnableBroadcast = true };
        socket.SetSocketOption(SocketOptionLevel.IP, SocketOptionName.PacketInformation, optionValue: true);

        // With offloads the checksum would stay unfinished, and clients with a raw socket would discard the answer.
        socket.SetRawSocketOption(SolSocket, SoNoCheck, BitConverter.GetBytes(1));
        socket.Bind(Any);
        return new(socket, lease);
    }

    public void Dispose() => socket.Dispose();

    public async Task RunAsync()
    {
        byte[] request = new byte[MaxRequestBytes];
        while (true)
        {
            try
            {
                SocketReceiveMessageFromResult received = await socket.ReceiveMessageFromAsync(request, Any);
                if (lease.Answer(request.AsSpan(0, received.ReceivedBytes)) is var (message, receiver))
                {
                    int tapIndex = IPAddress.HostToNetworkOrder(received.PacketInformation.Interface);
                    socket.SetRawSocketOption(SolIp, IpUnicastIf, BitConverter.GetBytes(tapIndex));
                    await socket.SendToAsync(message, new IPEndPoint(receiver, ClientPort));
                }
            }
            catch (SocketException)
            {
                // The tap has gone down. The guest repeats its request.
            }
        }
    }
}
