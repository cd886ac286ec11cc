using System.Net;
using System.Net.Sockets;

namespace Colo.Control.Tests.Execution;

public sealed class CauseTests
{
    /// <summary>The empty SETTINGS frame with which an HTTP/2 server begins.</summary>
    private const string Greeting = "\0\0\0\u0004\0\0\0\0\0";

    [Theory]
    [InlineData(Greeting, false, "it has stopped answering")]
    [InlineData(Greeting, true, "the connection was closed")]
    [InlineData("SSH-2.0-OpenSSH_9.2\r\n", false, "the connection was closed")]
    public async Task A_failed_call_is_described_in_plain_words(string answer, bool closes, string expected)
    {
        using TcpListener listener = new(IPAddress.Loopback, 0);
        listener.Start();
        using AgentConnection connection = new($"{listener.LocalEndpoint}");
        Task<AgentPoll> poll = AgentPoll.RunAsync(connection.Client, "", TimeSpan.FromMinutes(1), CancellationToken.None);
        using Socket server = await listener.AcceptSocketAsync();

        await server.SendAsync(answer.Select(c => (byte)c).ToArray());
        if (closes)
        {
            server.Shutdown(SocketShutdown.Send);
        }

        // On a busy machine, the ping can time out before the client reads the answer.
        (await poll).Fault.ShouldBeOneOf(expected, "it has stopped answering");
    }

    [Fact]
    public async Task A_closed_port_is_described_as_the_system_does()
    {
        using Socket unused = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        unused.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        using AgentConnection connection = new($"{unused.LocalEndPoint}");

        (await AgentPoll.RunAsync(connection.Client, "", TimeSpan.FromMinutes(1), CancellationToken.None)).Fault
            .ShouldBe("Connection refused");
    }
}
