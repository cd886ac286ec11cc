using System.Net;
using System.Net.Sockets;
using Colo.Agent.Network;
using Colo.Contracts;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Agent.Tests;

/// <summary>The test plays both keepers, and the network between two real relays.</summary>
public sealed class MemoryRelayTests
{
    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    public async Task The_bytes_that_have_opened_the_relay_do_not_open_it_again()
    {
        using TempDirectory run = new(onTmpfs: true);
        (VmDirectory source, VmDirectory target) = (new(run.File("s"), "vm", token: 1), new(run.File("s"), "vm", token: 2));
        using Socket sendingKeeper = ListenAsKeeper(source), receivingKeeper = ListenAsKeeper(target);
        int port = LoopbackPort.FindFree();
        using MemoryRelay sender = new(NullLogger<MemoryRelay>.Instance), receiver = new(NullLogger<MemoryRelay>.Instance);
        sender.Listen(At("127.0.0.1"), _ => true);
        receiver.Listen(At("127.0.0.2"), _ => true);
        using TcpListener network = new(At("127.0.0.3"));
        network.Start();
        VmEndpoint endpoint = new() { Key = new('a', 64), AcceptsRelay = true };
        receiver.PrepareReceiver(target, new() { Endpoint = endpoint });

        sender.PrepareSender(source, new() { Secondary = new(endpoint) { RelayAddress = $"{network.LocalEndpoint}" } });
        using Socket sending = await sendingKeeper.AcceptAsync(Token);
        await sending.SendAsync(new byte[1], Token);
        using TcpClient fromSender = await network.AcceptTcpClientAsync(Token), toReceiver = new();
        await toReceiver.ConnectAsync(At("127.0.0.2"), Token);
        using MemoryStream recording = new();
        _ = CopyAsync(fromSender.GetStream(), recording, toReceiver.GetStream());
        _ = CopyAsync(toReceiver.GetStream(), fromSender.GetStream());
        using Socket receiving = await receivingKeeper.AcceptAsync(Token);
        await receiving.SendAsync(new byte[1], Token);
        (await sending.ReceiveAsync(new byte[2], Token)).ShouldBe(1, "the receiving keeper's confirmation, and nothing else");

        using TcpClient observer = new();
        receiver.PrepareReceiver(target, new() { Endpoint = endpoint });
        await observer.ConnectAsync(At("127.0.0.2"), Token);
        await observer.GetStream().WriteAsync(recording.ToArray(), Token);
        Task refused = CopyAsync(observer.GetStream());
        (await Task.WhenAny(refused, receivingKeeper.AcceptAsync(Token).AsTask())).ShouldBeSameAs(refused);

        IPEndPoint At(string address) => new(IPAddress.Parse(address), port);
    }

    private static Socket ListenAsKeeper(VmDirectory directory)
    {
        Directory.CreateDirectory(directory.Root);
        Socket listener = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        listener.Bind(new UnixDomainSocketEndPoint(directory.MemorySocket));
        listener.Listen();
        return listener;
    }

    private static async Task CopyAsync(Stream from, params Stream[] destinations)
    {
        byte[] buffer = new byte[256];
        while (await from.ReadAsync(buffer, Token) is > 0 and var length)
        {
            foreach (Stream to in destinations)
            {
                await to.WriteAsync(buffer.AsMemory(0, length), Token);
            }
        }
    }
}
