using System.Net.Security;
using System.Net.Sockets;
using Colo.Nbd.Server;
using Colo.Testing;

namespace Colo.Nbd.Tests.Server;

public sealed class TlsServerStreamTests
{
    [Theory]
    [InlineData(0)]
    [InlineData(7)]
    [InlineData(500)]
    public async Task A_reply_that_does_not_fit_into_the_socket_arrives_once_after_it_is_written_again(int freeBytes)
    {
        using TempDirectory directory = new();
        UnixDomainSocketEndPoint address = new(directory.File("socket"));
        using Socket listener = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        using Socket dialled = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        listener.Bind(address);
        listener.Listen();
        await dialled.ConnectAsync(address);
        await using NetworkStream accepted = new(await listener.AcceptAsync(), ownsSocket: true);
        await using NarrowStream narrow = new(accepted);
        await using TlsServerStream server = new(narrow);
        await using SslStream client = new(new NetworkStream(dialled), leaveInnerStreamOpen: false, (_, _, _, _) => true);
        await Task.WhenAll(
            Task.Run(() => server.Tls.AuthenticateAsServer(TestPki.New().Server)), client.AuthenticateAsClientAsync("localhost"));
        (byte[] first, byte[] second) = (Bytes.Pattern(1000, seed: 1), Bytes.Pattern(1000, seed: 2));

        narrow.FreeBytes = freeBytes;
        server.TrySend(first).ShouldBe(0);
        server.Write(first);
        narrow.FreeBytes = int.MaxValue;
        server.TrySend(second).ShouldBe(second.Length);

        byte[] received = new byte[first.Length + second.Length];
        await client.ReadExactlyAsync(received);
        received.ShouldBe([.. first, .. second]);
    }

    private sealed class NarrowStream(Stream socket) : ForwardingStream, INonBlockingSend
    {
        public int FreeBytes { get; set; }

        protected override Stream Inner => socket;

        public int TrySend(ReadOnlySpan<byte> buffer)
        {
            int sent = Math.Min(FreeBytes, buffer.Length);
            socket.Write(buffer[..sent]);
            return sent;
        }
    }
}
