using System.Net.Sockets;
using System.Text;
using Colo.Linux;

namespace Colo.VmKeeper;

/// <summary>`colo-vm-keeper console`, which needs neither operator nor agent. QEMU serves one client at a time.</summary>
internal static class SerialConsole
{
    public static async Task<int> RunAsync(string directory)
    {
        using Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            await PrivateFile.ConnectAsync(socket, Path.Combine(directory, "console.sock"), CancellationToken.None);
        }
        catch (SocketException)
        {
            await Console.Error.WriteLineAsync("colo-vm-keeper: QEMU does not run");
            return 1;
        }

        await using NetworkStream guest = new(socket);
        await Console.Out.WriteAsync(Encoding.UTF8.GetString(new ConsoleHistory(directory).Replay()));
        await Console.Error.WriteLineAsync();
        await SerialTerminal.RunAsync(guest, CancellationToken.None);
        return 0;
    }
}
