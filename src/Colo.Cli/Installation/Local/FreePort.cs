using System.Net;
using System.Net.Sockets;
using Colo.Contracts;

namespace Colo.Cli.Installation.Local;

/// <summary>Finds loopback ports for the agents, outside the kernel's ephemeral range.</summary>
internal static class FreePort
{
    private const int First = 21_500;
    private const int Last = 31_500;

    /// <param name="taken">Ports already given to another agent that may not be listening yet.</param>
    public static int Find(ISet<int> taken)
    {
        // Start at a random port, so that concurrent installations rarely collide.
        int start = Random.Shared.Next(First, Last);
        for (int i = 0; i < Last - First; i++)
        {
            int port = First + (start - First + i) % (Last - First);
            if (!taken.Contains(port) && BindErrorOf(port, PortProtocol.TCP) is null)
            {
                taken.Add(port);
                return port;
            }
        }

        throw new CommandException(ExitCode.Failed, $"no free port from {First} to {Last} on the loopback interface");
    }

    /// <returns>Null if the port is free.</returns>
    public static string? BindErrorOf(int port, PortProtocol protocol)
    {
        try
        {
            using Socket probe = protocol == PortProtocol.TCP
                ? new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp)
                : new(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp);
            probe.Bind(new IPEndPoint(IPAddress.Loopback, port));
            return null;
        }
        catch (SocketException e)
        {
            return e.Message;
        }
    }
}
