using System.Net.Sockets;
using System.Runtime.InteropServices;
using Colo.Linux.Devices;

namespace Colo.VmKeeper;

/// <summary>The process that parses what the guest sends. It opens its sockets, gives up its rights, and only then reads.</summary>
internal static class ReaderProgram
{
    public const string Verb = "read-guest";

    /// <summary>The only line of output, unless that is the reason for a failure.</summary>
    public const string Ready = "ready";

    /// <param name="keeperSocket">The process ends when the keeper closes this connection.</param>
    /// <param name="user">Empty if there is no other user.</param>
    /// <param name="dhcpNamespace">The VM's namespace. Empty if the guest needs no DHCP server.</param>
    public static async Task<int> RunAsync(string keeperSocket, string user, string dhcpNamespace)
    {
        try
        {
            using DescriptorSocket keeper = DescriptorSocket.Connect(keeperSocket);
            using DhcpServer? dhcp = dhcpNamespace.Length > 0 ? await DhcpServer.OpenAsync(dhcpNamespace) : null;
            TextWriter output = Console.Out;
            Unprivileged.Become(user);
            await output.WriteLineAsync(Ready);
            Task agents = Task.Factory.StartNew(
                () => ServeAgents(keeper), CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
            await await Task.WhenAny(agents, dhcp?.RunAsync() ?? agents);
            return 0;
        }
        catch (Exception e) when (e is IOException or SocketException or UnauthorizedAccessException)
        {
            await Console.Out.WriteLineAsync(e.Message);
            return 1;
        }
    }

    public static Socket Adopt(SafeHandle descriptor)
    {
        Socket socket = new(new SafeSocketHandle(descriptor.DangerousGetHandle(), ownsHandle: true));
        descriptor.SetHandleAsInvalid();
        return socket;
    }

    private static void ServeAgents(DescriptorSocket keeper)
    {
        while (keeper.Receive() is { Descriptors: [var answers, var guest] })
        {
            _ = AgentTranslator.RunAsync(Adopt(answers), Adopt(guest));
        }
    }
}
