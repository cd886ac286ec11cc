using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;

namespace Colo.Testing;

/// <summary>
/// A free TCP port below the ephemeral range, for servers that cannot say which one they chose: no outgoing connection of the machine takes
/// it before the server listens, nor while it is stopped to be started again. Nor does an installation of coloctl local, which takes its own
/// from where these end. Other tests that run at the same time do not get it, also while its server is stopped.
/// </summary>
public static class LoopbackPort
{
    private const int First = 10_000;
    private const int End = 21_500;

    private static readonly string Reservations = Path.Combine(Path.GetTempPath(), "colo-test-ports");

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
