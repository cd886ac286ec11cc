using System.Globalization;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>Identifies the process that has connected a unix socket.</summary>
public static class PeerProcess
{
    /// <summary>In /proc/PID/stat, counted from the field after the program's name.</summary>
    private const int StartTimeField = 19;

    /// <summary>
    /// Returns an ID that no other process gets until the next boot. Null if the process has ended. Before Linux 6.9, it is also null
    /// for a process outside this PID namespace.
    /// </summary>
    /// <exception cref="SocketException">This process has no free descriptor.</exception>
    public static string? IdOf(Socket socket) => OfDescriptor(socket) ?? OfPid(socket);

    private static string? OfDescriptor(Socket socket)
    {
        Span<byte> number = stackalloc byte[sizeof(int)];
        try
        {
            socket.GetRawSocketOption(Constants.SOL_SOCKET, Constants.SO_PEERPIDFD, number);
        }
        catch (SocketException e) when (e.SocketErrorCode != SocketError.TooManyOpenSockets)
        {
            return null;
        }

        // Without pidfs, the descriptors of all processes share one inode.
        using FileDescriptor process = new(MemoryMarshal.Read<int>(number));
        return process.FileSystemMagic() == Constants.PID_FS_MAGIC && process.Stat(out StatxBuffer stat) == 0
            ? string.Create(CultureInfo.InvariantCulture, $"process-{stat.Inode}")
            : null;
    }

    private static string? OfPid(Socket socket)
    {
        // A struct ucred. Its PID is 0 for a process outside this PID namespace.
        Span<byte> credentials = stackalloc byte[3 * sizeof(int)];
        socket.GetRawSocketOption(Constants.SOL_SOCKET, Constants.SO_PEERCRED, credentials);
        string pid = MemoryMarshal.Read<int>(credentials).ToString(CultureInfo.InvariantCulture);
        try
        {
            string stat = File.ReadAllText($"/proc/{pid}/stat");
            return $"process-{pid}-{stat[(stat.LastIndexOf(')') + 2)..].Split(' ')[StartTimeField]}";
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }
}
