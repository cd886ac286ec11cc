using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;

namespace Colo.Testing;

/// <summary>
/// Reserves a TCP port until this process exits, so that a server can restart on it. The range lies below the ephemeral ports and those of
/// `coloctl local`. A lock file keeps other tests away.
/// </summary>
public static class LoopbackPort
{
    private const int First = 10_000;
    private const int End = 21_500;

    private static readonly string Reservations = Path.Combine(Path.GetTempPath(), $"colo-test-ports-{Environment.UserName}");

    /// <summary>Locked until this process ends.</summary>
    private static readonly ConcurrentBag<FileStream> Reserved = [];

    public static int FindFree()
    {
        while (true)
        {
            int port = RandomNumberGenerator.GetInt32(First, End);
            try
            {
                using TcpListener probe = new(IPAddress.Loopback, port);
                probe.Start();
                Directory.CreateDirectory(Reservations);
                Reserved.Add(new(Path.Combine(Reservations, $"{port}"), FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None));
                return port;
            }
            catch (Exception e) when (e is SocketException or IOException)
            {
                // It is in use, or reserved by another test: take another one.
            }
        }
    }
}
