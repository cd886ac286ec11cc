using System.Net.Sockets;

namespace Colo.Nbd.Wire;

/// <summary>The parts of TCP_INFO, see tcp(7), that show whether the peer's machine answers.</summary>
/// <param name="ReceivedSegments">Also counts acknowledgements and the peer's keepalive probes.</param>
/// <param name="HasUnacknowledgedData">Includes data that the kernel has not sent yet.</param>
/// <param name="IsPeerFull">The peer's receive window is closed.</param>
internal readonly record struct TcpInfo(uint ReceivedSegments, bool HasUnacknowledgedData, bool IsPeerFull)
{
    private const int Option = 11;

    /// <summary>The offsets of tcpi_unacked, tcpi_segs_in, tcpi_notsent_bytes and tcpi_snd_wnd. The last exists since Linux 5.4.</summary>
    private const int UnacknowledgedAt = 24, ReceivedSegmentsAt = 140, UnsentAt = 144, PeerWindowAt = 228;

    /// <returns>False if the connection has ended, or the kernel is too old.</returns>
    public static bool TryRead(Socket socket, out TcpInfo info)
    {
        Span<byte> raw = stackalloc byte[PeerWindowAt + sizeof(uint)];
        try
        {
            bool isComplete = socket.GetRawSocketOption((int)SocketOptionLevel.Tcp, Option, raw) == raw.Length;
            info = new(
                BitConverter.ToUInt32(raw[ReceivedSegmentsAt..]),
                BitConverter.ToUInt32(raw[UnacknowledgedAt..]) > 0 || BitConverter.ToUInt32(raw[UnsentAt..]) > 0,
                BitConverter.ToUInt32(raw[PeerWindowAt..]) == 0);
            return isComplete;
        }
        catch (SocketException)
        {
            info = default;
            return false;
        }
    }
}
