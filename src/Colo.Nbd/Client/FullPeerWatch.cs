using System.Diagnostics;
using System.Net.Sockets;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

/// <summary>
/// Keeps the connection to a server whose receive buffer is full, for example because its disk is slow. The kernel would close it after
/// the <see cref="TcpKeepAlive"/> limit, although the server's machine answers. So this class applies that limit while the buffer is full.
/// </summary>
internal sealed class FullPeerWatch(Socket socket, TimeSpan silence)
{
    /// <summary>Two intervals may pass between checks. That is still less than the kernel's shortest limit.</summary>
    public static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(500);

    /// <summary>TCP_INFO of tcp(7).</summary>
    private const int TcpInfo = 11;

    /// <summary>Offset of tcpi_segs_in, 32 bits. It also counts the server's keepalive probes.</summary>
    private const int ReceivedSegmentsAt = 140;

    /// <summary>Offset of tcpi_snd_wnd, 32 bits. It exists since Linux 5.4.</summary>
    private const int PeerWindowAt = 228;

    private long checkedAt;
    private long heardAt;
    private uint segments;
    private bool wasFull;

    /// <exception cref="IOException">The buffer is full, and the server's machine is silent.</exception>
    public void Check()
    {
        if (Stopwatch.GetElapsedTime(checkedAt) < Interval)
        {
            return;
        }

        checkedAt = Stopwatch.GetTimestamp();
        Span<byte> info = stackalloc byte[PeerWindowAt + sizeof(uint)];
        bool isFull = socket.GetRawSocketOption((int)SocketOptionLevel.Tcp, TcpInfo, info) == info.Length
            && BitConverter.ToUInt32(info[PeerWindowAt..]) == 0;
        if (isFull != wasFull)
        {
            TcpKeepAlive.SetTimeout(socket, isFull ? null : silence);
            wasFull = isFull;
        }

        uint received = BitConverter.ToUInt32(info[ReceivedSegmentsAt..]);
        if (received != segments)
        {
            (segments, heardAt) = (received, checkedAt);
        }
        else if (isFull && Stopwatch.GetElapsedTime(heardAt, checkedAt) >= silence)
        {
            throw new IOException($"the NBD server's machine has sent nothing for {silence.TotalSeconds:0.#} s");
        }
    }
}
