using System.Globalization;
using System.Net.Sockets;
using System.Reflection;
using System.Runtime.InteropServices;
using Colo.Linux;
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
            if (user.Length > 0)
            {
                LoadLibraries(typeof(ReaderProgram).Assembly, new(StringComparer.Ordinal));
                OwnUser.Become(uint.Parse(user, CultureInfo.InvariantCulture));
            }

            OwnUser.RequireNoCapability();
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

    /// <summary>On one machine, the program and .NET may lie in a home directory, which the new user cannot enter.</summary>
    private static void LoadLibraries(Assembly assembly, HashSet<string> seen)
    {
        foreach (AssemblyName name in assembly.GetReferencedAssemblies())
        {
            bool isBasic = Paths.Exists(Path.Combine(RuntimeEnvironment.GetRuntimeDirectory(), $"{name.Name}.dll"));
            if ((isBasic || name.Name is "Colo.Linux") && seen.Add(name.FullName))
            {
                LoadLibraries(Assembly.Load(name), seen);
            }
        }
    }
}
