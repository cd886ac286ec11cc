using System.Buffers.Binary;
using System.Net;
using System.Net.Sockets;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Local;
using Colo.VmKeeper;
using Tool = Colo.Testing.Tool;

namespace Colo.Vm.Tests.Networks;

/// <summary>The test is the guest's network card, so that it can send what a guest's kernel would keep to itself.</summary>
public sealed class UserNetworkTests
{
    private const int GuestPort = 9;

    [Fact]
    public async Task Only_the_answers_of_a_forwarded_port_reach_localhost()
    {
        using CancellationTokenSource limit = new(Eventually.Bound);
        using UdpClient card = Listen(), client = Listen(), bystander = Listen();
        int forwarded;
        using (UdpClient free = Listen())
        {
            forwarded = PortOf(free);
        }

        string[] arguments = [.. new UserNetwork(new() { Name = "default" }, 0, _ => throw new IOException()).QemuArguments.Take(2)];
        arguments[1] += $",hostfwd=udp:127.0.0.1:{forwarded}-{PodNetwork.GuestAddress}:{GuestPort}";
        string qemu = (await Tool.RunAsync(Path.Combine(Built.Repository, "eng/qemu.sh"))).EnsureSuccess().Trim();
        await using RunningTool running = RunningTool.Start("sh", ["-c", QemuCommand.Of(qemu, "tcg", isSecondary: false, user: null,
        [
            "-machine", "none", "-nodefaults", "-display", "none", .. arguments,
            "-netdev", $"socket,id=card,udp=127.0.0.1:{PortOf(card)},localaddr=127.0.0.1:0",
            "-netdev", "hubport,id=a,hubid=0,netdev=net0", "-netdev", "hubport,id=b,hubid=0,netdev=card",
        ])]);
        await Eventually.TrueAsync(
            async () => await client.SendAsync(new byte[1], new IPEndPoint(IPAddress.Loopback, forwarded), limit.Token) > 0
                && card.Available > 0,
            "QEMU forwards a datagram");
        IPEndPoint link = (await card.ReceiveAsync(limit.Token)).RemoteEndPoint;

        foreach (string address in (string[])[PodNetwork.Gateway, "127.0.0.1", "0.0.0.0"])
        {
            await card.SendAsync(Datagram(GuestPort, address, PortOf(bystander)), link, limit.Token);
            await card.SendAsync(Datagram(GuestPort + 1, address, PortOf(bystander)), link, limit.Token);
        }

        await card.SendAsync(Datagram(GuestPort, PodNetwork.Gateway, PortOf(client)), link, limit.Token);
        (await client.ReceiveAsync(limit.Token)).RemoteEndPoint.Port.ShouldBe(forwarded);
        bystander.Available.ShouldBe(0);
    }

    private static UdpClient Listen() => new(new IPEndPoint(IPAddress.Loopback, 0));

    private static int PortOf(UdpClient socket) => ((IPEndPoint)socket.Client.LocalEndPoint!).Port;

    /// <summary>An Ethernet frame from the guest, with one byte of data and no UDP checksum.</summary>
    private static byte[] Datagram(int sourcePort, string address, int port)
    {
        byte[] ip =
        [
            0x45, 0, 0, 29, 0, 0, 0, 0, 64, 17, 0, 0,
            .. IPAddress.Parse(PodNetwork.GuestAddress).GetAddressBytes(), .. IPAddress.Parse(address).GetAddressBytes(),
        ];
        int sum = ip.Chunk(2).Sum(word => BinaryPrimitives.ReadUInt16BigEndian(word));
        BinaryPrimitives.WriteUInt16BigEndian(ip.AsSpan(10), (ushort)~(sum + (sum >> 16)));
        return
        [
            .. Convert.FromHexString("52550a000202" + "525400123456" + "0800"), .. ip,
            (byte)(sourcePort >> 8), (byte)sourcePort, (byte)(port >> 8), (byte)port, 0, 9, 0, 0, 1,
        ];
    }
}
