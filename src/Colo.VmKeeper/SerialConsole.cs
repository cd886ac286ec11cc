using System.Net.Sockets;
using System.Text;
using Colo.Linux;
using Microsoft.Win32.SafeHandles;

namespace Colo.VmKeeper;

/// <summary>Connects a terminal to the guest's serial port. QEMU serves one client at a time.</summary>
internal static class SerialConsole
{
    /// <summary>Ctrl-], as in telnet and virsh.</summary>
    private const byte Leave = 0x1d;

    /// <summary>About one screen.</summary>
    private const int ShownLogBytes = 2048;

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

        // Console's own streams would read whole lines.
        await using FileStream input = new(new SafeFileHandle(0, ownsHandle: false), FileAccess.Read, bufferSize: 0);
        await using Stream output = Console.OpenStandardOutput();
        await using NetworkStream guest = new(socket);
        await output.WriteAsync(Encoding.UTF8.GetBytes(QemuProcess.ReadEnd(Path.Combine(directory, "console.log"), ShownLogBytes)));
        await Console.Error.WriteLineAsync("\nConnected to the serial port. Ctrl-] leaves.");
        await SetTerminalAsync("raw", "-echo");
        await Task.WhenAny(guest.CopyToAsync(output), Task.Run(() => SendKeysAsync(input, guest)));
        await SetTerminalAsync("sane");
        return 0;
    }

    private static async Task SendKeysAsync(Stream input, Stream guest)
    {
        for (int key; (key = input.ReadByte()) is >= 0 and not Leave;)
        {
            await guest.WriteAsync(new[] { (byte)key });
        }
    }

    private static async Task SetTerminalAsync(params string[] settings)
    {
        if (!Console.IsInputRedirected)
        {
            // .NET resets the terminal when a child that shares it exits, so this child gets the terminal by its name.
            await Tool.RunAsync("stty", ["-F", new FileInfo("/proc/self/fd/0").LinkTarget!, .. settings], CancellationToken.None);
        }
    }
}
